// Evaluated in a page or a chart of `felix-bench report`: says what is visible there, and what is wrong with its layout.
(() => {
  const all = (selector, root = document) => [...root.querySelectorAll(selector)];
  const hasArea = (box) => box.width > 0 && box.height > 0;
  const card = document.querySelector("rect.card");
  const faults = [];

  // The boxes of the letters themselves: text can overflow an element that fits.
  const texts = [];
  const walker = document.createTreeWalker(document.body ?? document.documentElement, NodeFilter.SHOW_TEXT);
  while (walker.nextNode()) {
    const node = walker.currentNode;
    const range = document.createRange();
    range.selectNodeContents(node);
    const box = range.getBoundingClientRect();
    if (node.data.trim() && hasArea(box)) texts.push({ element: node.parentElement, text: node.data, box });
  }

  const frameOf = (element) => card ?? element.closest("td, th, .table, figure, .facts, .headlines > div, main");
  const measured = (element) => ({ element, text: element.outerHTML.slice(0, 80), box: element.getBoundingClientRect() });
  const shapes = all(".dot, .failed, .range, .bar, .whisker, table").map(measured);
  for (const { element, text, box } of [...texts, ...shapes]) {
    const frame = frameOf(element).getBoundingClientRect();
    const sideways = Math.max(frame.left - box.left, box.right - frame.right);
    // A font's box is higher than its letters.
    const upright = Math.max(frame.top - box.top, box.bottom - frame.bottom);
    if (sideways > 1 || upright > 4) faults.push(`overflows: ${text}`);
  }
  if (!card && document.documentElement.scrollWidth > innerWidth) faults.push("the page scrolls sideways");

  const labels = texts.filter(({ element }) => element instanceof SVGElement);
  for (const group of Map.groupBy(labels, ({ element }) => frameOf(element)).values()) {
    group.forEach(({ box: a, text }, place) => {
      const touches = ({ box: b }) => a.left < b.right && b.left < a.right && a.top < b.bottom - 3 && b.top < a.bottom - 3;
      for (const other of group.slice(place + 1).filter(touches)) faults.push(`labels overlap: ${text} and ${other.text}`);
    });
  }

  // Luminance and contrast as WCAG 2 defines them.
  const luminance = (colour) => {
    const linear = (part) => (part <= 0.04045 ? part / 12.92 : ((part + 0.055) / 1.055) ** 2.4);
    const [red, green, blue] = colour.match(/[\d.]+/g).map((part) => linear(part / 255));
    return 0.2126 * red + 0.7152 * green + 0.0722 * blue;
  };
  const background = (element) => {
    if (card) return getComputedStyle(card).fill;
    const colour = getComputedStyle(element).backgroundColor;
    return colour === "rgba(0, 0, 0, 0)" ? background(element.parentElement) : colour;
  };
  for (const { element, text } of texts) {
    const style = getComputedStyle(element);
    const colours = [element instanceof SVGElement ? style.fill : style.color, background(element)];
    const [one, other] = colours.map((colour) => luminance(colour) + 0.05);
    if (Math.max(one / other, other / one) < 4.5) faults.push(`too little contrast: ${text}`);
  }

  const drawn = (figure) => all(".plot .dot, .bar", figure).filter((shape) => shape.getBoundingClientRect().height > 0).length;
  const shown = (cell) => (hasArea(cell.getBoundingClientRect()) && cell.innerText !== "–" ? cell.innerText : "");
  const cells = (row) => all("th, td", row).map(shown);
  return {
    faults,
    isDark: luminance(background(document.body)) < 0.5,
    charts: Object.fromEntries(all("figure").map((figure) => [figure.id.replace("chart-", ""), drawn(figure)])),
    tables: Object.fromEntries(all("table").map((table) => [table.id.replace("table-", ""), all("tbody tr", table).map(cells)])),
  };
})();
