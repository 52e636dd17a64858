// Returns axe-core's violations (WCAG 2.2 AA and best practices) and any horizontal overflow. The dark scheme differs
// only in colours, so only the colour rules run for it.
const [scheme] = arguments;
const all = ["wcag2a", "wcag2aa", "wcag21a", "wcag21aa", "wcag22aa", "best-practice"];
const runOnly = scheme === "dark" ? { type: "rule", values: ["color-contrast", "link-in-text-block"] } : all;
const describe = ({ id, help, nodes }) => `${id}, ${help}, ${nodes.length} times: ${nodes.slice(0, 3).map((one) => one.target).join(" and ")}`;
const { scrollWidth, clientWidth } = document.documentElement;
const wide = scrollWidth > clientWidth ? [`${scrollWidth - clientWidth} px do not fit the window`] : [];
return axe.run({ runOnly, preload: false, resultTypes: ["violations"] }).then(({ violations }) => [...wide, ...violations.map(describe)]);
