// Opens each page of the console, waits for what test_console.py has stored, and saves a picture. Prints the names of the pages.
//   node look.js HOST-OF-THE-BROKERS FOLDER
const { chromium } = require("playwright-core");

const CONSOLE = "http://localhost:8080/q/dev-ui/quarkus-kafka-client";
const BROWSER_FLAGS = ["--disable-gpu", "--disable-quic", "--disable-background-networking", "--disable-component-update"];
const TIMEOUT_MS = 90_000;
const RELOAD_AFTER_MS = 20_000;
const [host, folder] = process.argv.slice(2);

const shown = (page, text) => page.getByText(text, { exact: true }).filter({ visible: true });

const views = {
  async brokers(page) {
    await page.goto(`${CONSOLE}/nodes`);
    await shown(page, host).nth(2).waitFor();
  },
  async topics(page) {
    await page.goto(`${CONSOLE}/topics`);
    await page.getByTitle("Create topic").click();
    await page.getByLabel("Topic Name").fill("made-in-the-console");
    await shown(page, "Create").click();
    // The console lists the topics once, without waiting for the creation.
    const created = shown(page, "made-in-the-console");
    await created.waitFor({ timeout: RELOAD_AFTER_MS }).catch(() => page.reload());
    await created.waitFor();
  },
  async records(page) {
    await shown(page, "orders").click();
    await shown(page, "paid-16").waitFor();
  },
  async groups(page) {
    await page.goto(`${CONSOLE}/consumer-groups`);
    await shown(page, "billing").waitFor();
    // The lag.
    await shown(page, "5").waitFor();
  },
};

async function main() {
  const browser = await chromium.launch({ executablePath: process.env.CHROMIUM, args: BROWSER_FLAGS });
  try {
    const page = await browser.newPage({ viewport: { width: 1280, height: 900 }, locale: "en-US" });
    page.setDefaultTimeout(TIMEOUT_MS);
    for (const [name, view] of Object.entries(views)) {
      try {
        await view(page);
      } finally {
        await page.screenshot({ path: `${folder}/${name}.png` });
      }
      console.log(name);
    }
  } finally {
    await browser.close();
  }
}

main();
