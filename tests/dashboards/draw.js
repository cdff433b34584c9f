// Draws the dashboards of one scene in Chromium, writes a picture of each, and fails if something is wrong with them:
//   node draw.js PROMETHEUS_URL FOLDER SCENE [END]
// END is the time at which the graphs end, in seconds since 1970. NODE_PATH names the installed packages, and CHROMIUM the browser.

const fs = require("node:fs");
const path = require("node:path");
const esbuild = require("esbuild");
const { chromium } = require("playwright-core");
const { faults } = require("./faults.js");
const scenes = require("./scenes.js");

const PACKAGES = process.env.NODE_PATH;
const DASHBOARDS = path.join(__dirname, "../../charts/felix/dashboards");
const ICONS = path.join(PACKAGES, "@grafana/ui/dist/public/img/icons");
// The width of a small laptop. Titles must fit it.
const VIEWPORT = { width: 1440, height: 900 };
// Prometheus scrapes this often.
const STEP_SECONDS = 2;
const TIMEOUT_MS = 180_000;
const HTML = '<!doctype html><meta charset="utf-8"><body class="theme-dark" style="margin: 0"><div id="root"></div>';
const BROWSER_FLAGS = ["--disable-gpu", "--disable-quic", "--disable-background-networking", "--disable-component-update"];

/** The script and the style of the page. */
async function bundle() {
  const { outputFiles } = await esbuild.build({
    entryPoints: [path.join(__dirname, "page/main.jsx")],
    bundle: true,
    write: false,
    outdir: "page",
    jsx: "automatic",
    // Grafana loads this editor only when it is shown.
    external: ["monaco-editor"],
    nodePaths: [PACKAGES],
    define: { "process.env.NODE_ENV": '"production"', global: "window" },
    loader: { ".woff": "dataurl", ".woff2": "dataurl", ".svg": "dataurl", ".png": "dataurl" },
    alias: {
      // As ES modules, these import the scrollbars of tables in a way that only webpack accepts.
      "@grafana/data": path.join(PACKAGES, "@grafana/data/dist/cjs/index.cjs"),
      "@grafana/ui": path.join(PACKAGES, "@grafana/ui/dist/cjs/index.cjs"),
      "@grafana/runtime": path.join(__dirname, "page/runtime.js"),
      // The package's own entry would bring its editors, which need Grafana's server.
      "grafana-result-transformer": path.join(PACKAGES, "@grafana/prometheus/dist/esm/result_transformer.mjs"),
    },
    logLevel: "error",
  });
  const text = (extension) => outputFiles.find((file) => file.path.endsWith(extension)).text;
  return { script: text(".js"), style: text(".css") };
}

/** Answers all requests of the browser, which has no use for the network. Queries are passed on, as by Grafana's server. */
async function answer(route, prometheus) {
  const { pathname, search } = new URL(route.request().url());
  const icon = path.join(ICONS, pathname.split("/img/icons/")[1] ?? "none");
  if (pathname.startsWith("/api/v1/")) {
    const response = await fetch(prometheus + pathname + search);
    return route.fulfill({ contentType: "application/json", body: await response.text() });
  }
  if (pathname === "/") {
    return route.fulfill({ contentType: "text/html", body: HTML });
  }
  return fs.existsSync(icon) ? route.fulfill({ path: icon }) : route.abort();
}

/** Returns the faults of one view. */
async function draw(page, view, range, picture) {
  const errors = [];
  page.on("pageerror", (error) => errors.push(error.message));
  const dashboard = JSON.parse(fs.readFileSync(path.join(DASHBOARDS, view.file), "utf8"));
  const drawn = await page.evaluate((what) => window.draw(what), { dashboard, chosen: view.chosen ?? {}, range });
  const { height } = await page.locator("#dashboard").boundingBox();
  await page.setViewportSize({ width: VIEWPORT.width, height });
  await page.waitForFunction(() => !document.querySelector("#dashboard svg:empty"));
  await page.screenshot({ path: picture });
  return [...errors, ...faults(drawn, view)];
}

async function main(prometheus, folder, sceneName, end = Math.floor(Date.now() / 1000)) {
  const { seconds, views } = scenes[sceneName];
  const { script, style } = await bundle();
  const browser = await chromium.launch({ executablePath: process.env.CHROMIUM, args: BROWSER_FLAGS });
  let failed = 0;
  for (const [name, view] of Object.entries(views)) {
    const range = { start: end - (view.seconds ?? seconds), end: Number(end), step: STEP_SECONDS };
    const page = await browser.newPage({ viewport: VIEWPORT, locale: "en-US" });
    page.setDefaultTimeout(TIMEOUT_MS);
    await page.route("**", (route) => answer(route, prometheus));
    await page.goto("http://localhost/");
    await page.addStyleTag({ content: style });
    await page.addScriptTag({ content: script });
    // Closing the page also ends a wait within it.
    const timeout = setTimeout(() => page.close(), TIMEOUT_MS);
    const found = await draw(page, view, range, path.join(folder, `${name}-${sceneName}.png`)).catch((error) => [error.message]);
    clearTimeout(timeout);
    await page.close();
    for (const fault of found) {
      console.log(`${sceneName}, ${name}: ${fault}`);
    }
    failed += found.length > 0 ? 1 : 0;
  }
  await browser.close();
  console.log(`${Object.keys(views).length - failed} passed, ${failed} failed`);
  process.exitCode = failed > 0 ? 1 : 0;
}

main(...process.argv.slice(2));
