// Decides what is wrong with a dashboard that was drawn.

/** Describes each fault in the reports of a dashboard's panels and in its marks. `view` is one of scenes.js. */
function faults({ panels, marks }, view) {
  const found = [];
  const shown = new Map();
  for (const { title, hasData, cutTitles, figures } of panels) {
    for (const cut of cutTitles) {
      found.push(`the title "${cut}" is cut in the panel "${title}"`);
    }
    if (figures.some(({ value, isGreen }) => value === null && isGreen)) {
      found.push(`the tile "${title}" is green without data`);
    }
    if (!hasData && view.empty && !view.empty.includes(title)) {
      found.push(`the panel "${title}" has no data`);
    }
    if (hasData && view.isBlank) {
      found.push(`the panel "${title}" has data, although nothing is scraped`);
    }
    for (const { legend, value } of figures) {
      shown.set(`${title}: ${legend}`, value);
    }
  }
  for (const [name, [lowest, highest]] of Object.entries(view.figures ?? {})) {
    const value = shown.get(name) ?? null;
    if (value === null || value < lowest || value > highest) {
      found.push(`"${name}" shows ${value ?? "no data"}, and should show ${lowest} to ${highest}`);
    }
  }
  for (const [title, patterns] of Object.entries(view.lines ?? {})) {
    const lines = panels.find((panel) => panel.title === title)?.lines ?? [];
    for (const pattern of patterns.filter((pattern) => !lines.some((line) => pattern.test(line)))) {
      found.push(`the panel "${title}" lacks ${pattern}, and has ${JSON.stringify(lines)}`);
    }
  }
  for (const [title, expected] of Object.entries(view.lineCounts ?? {})) {
    const lines = panels.find((panel) => panel.title === title)?.lines ?? [];
    if (lines.length !== expected) {
      found.push(`the panel "${title}" should have ${expected} lines, and has ${JSON.stringify(lines)}`);
    }
  }
  for (const [name, [lowest, highest]] of Object.entries(view.marks ?? {})) {
    const count = marks.filter((mark) => mark.name === name).length;
    if (count < lowest || count > highest) {
      found.push(`the annotation "${name}" has ${count} marks, and should have ${lowest} to ${highest}`);
    }
  }
  return found;
}

module.exports = { faults };
