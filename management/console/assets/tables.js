// Sorts the tables that are complete on the page, and ticks all rows of a list. The server sorts the others.
{
  const PREFIXES = { k: 1e3, M: 1e6, G: 1e9, T: 1e12, P: 1e15 };
  const DURATIONS = { second: 1, minute: 60, hour: 3600, day: 86400 };
  const collator = new Intl.Collator("en", { numeric: true });

  // Returns the value of a quantity such as "1.4 GB", "100mbit" or "3 days"; NaN for other text.
  const quantity = (text) => {
    const [, number, unit] = /^(\d+(?:\.\d+)?) ?([a-zA-Z%]+|$)/.exec(text.replaceAll("\u202f", "")) ?? [];
    if (/^[kmgtp](b|bit)?$/i.test(unit ?? "")) return number * (PREFIXES[unit[0].toUpperCase()] ?? PREFIXES.k);
    return number * (DURATIONS[unit?.replace(/s$/, "")] ?? 1);
  };
  const compare = (a, b) => quantity(a) - quantity(b) || collator.compare(a, b);

  const sort = (table, heading) => {
    const sign = heading.ariaSort === "ascending" ? -1 : 1;
    for (const other of table.querySelectorAll("th[aria-sort]")) other.ariaSort = "none";
    heading.ariaSort = sign > 0 ? "ascending" : "descending";
    const text = (row) => row.cells[heading.cellIndex].textContent.trim();
    const body = table.tBodies[0];
    body.append(...[...body.rows].sort((a, b) => sign * compare(text(a), text(b))));
  };

  for (const table of document.querySelectorAll("table:not([data-ordered], [data-part] table)")) {
    const rows = [...table.tBodies[0]?.rows ?? []];
    const headings = [...table.tHead?.rows[0].cells ?? []];
    const isPaged = table.closest(".scroll")?.nextElementSibling?.matches(".pager");
    const isRegular = table.tBodies.length === 1 && rows.every((row) => row.cells.length === headings.length);
    if (isPaged || !isRegular || rows.length < 2) continue;
    for (const heading of headings) {
      // Today's times have no date, so they do not compare as text.
      const isSortable = (cell) => !cell.querySelector("button") && !/(^| )\d\d:\d\d(:\d\d)?$/.test(cell.textContent);
      if (!heading.textContent || !rows.every((row) => isSortable(row.cells[heading.cellIndex]))) continue;
      const button = Object.assign(document.createElement("button"), { type: "button", onclick: () => sort(table, heading) });
      button.append(...heading.childNodes);
      heading.append(button);
      heading.ariaSort = "none";
    }
  }

  document.querySelector("[data-tick-all]")?.addEventListener("change", ({ target }) => {
    for (const box of target.closest("table").querySelectorAll("tbody [type=checkbox]")) box.checked = target.checked;
  });
}
