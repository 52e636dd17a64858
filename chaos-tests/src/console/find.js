// Returns the first visible field, button or link whose name starts with `name`; if `row` is given, only within table
// rows that contain it.
const [kind, name, row] = arguments;
const elements = { field: "input:not([type=hidden]), select, textarea", button: "button", link: "a[href]" }[kind];
const plain = (text) => (text ?? "").replace(/\s+/g, " ").trim();
const names = (one) => [one.getAttribute("aria-label"), one.textContent, ...Array.from(one.labels ?? [], (label) => label.textContent)];
const rows = [...document.querySelectorAll("tr")].filter((one) => plain(one.textContent).includes(row));
const found = (row ? rows : [document]).flatMap((place) => [...place.querySelectorAll(elements)]);
return found.find((one) => one.checkVisibility() && names(one).some((text) => plain(text).startsWith(name)));
