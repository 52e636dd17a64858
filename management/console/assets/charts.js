// Draws the charts of a page with uPlot, and reloads their data.
{
  const RELOAD_MS = 15000;
  const MARK_REACH_PX = 6;
  const container = document.querySelector("[data-charts]");
  const round = (value) => Number(value.toPrecision(3));
  const rate = (bps) => {
    const power = Math.max(0, Math.min(4, Math.floor(Math.log10(bps) / 3)));
    return `${round(bps / 1000 ** power)} ${["", "k", "M", "G", "T"][power]}bit/s`;
  };
  const FORMATS = {
    rate,
    count: (n) => Math.round(n).toLocaleString("en").replaceAll(",", "\u202f"),
    percent: (n) => `${round(n)} %`,
    milliseconds: (n) => `${round(n)} ms`,
  };
  let plots = [];

  // A canvas needs the resolved value of a CSS colour.
  const colour = (name) => {
    const probe = document.body.appendChild(document.createElement("i"));
    probe.style.color = `var(${name})`;
    const value = getComputedStyle(probe).color;
    probe.remove();
    return value;
  };

  const drawMarks = (marks, colours) => ({ ctx, bbox, valToPos }) => {
    for (const mark of marks) {
      const x = Math.round(valToPos(mark.at, "x", true));
      if (x < bbox.left || x > bbox.left + bbox.width) continue;
      ctx.save();
      ctx.strokeStyle = mark.is_failover ? colours.bad : colours.soft;
      ctx.lineWidth = (mark.is_failover ? 2 : 1) * devicePixelRatio;
      ctx.setLineDash(mark.is_failover ? [] : [4, 4]);
      ctx.stroke(new Path2D(`M${x} ${bbox.top}v${bbox.height}`));
      ctx.restore();
    }
  };

  // Shows the values and the marks under the pointer.
  const showValues = (tooltip, chart, when) => (plot) => {
    const { idx, left } = plot.cursor;
    tooltip.hidden = idx == null || left < 0;
    if (tooltip.hidden) return;
    const values = chart.lines.filter(([, all]) => all[idx] != null).map(([name, all]) => `${name}: ${FORMATS[chart.unit](all[idx])}`);
    const marks = chart.marks.filter((mark) => Math.abs(plot.valToPos(mark.at, "x") - left) < MARK_REACH_PX);
    tooltip.textContent = [when(plot.data[0][idx]), ...values, ...marks.map((mark) => mark.text)].join("\n");
    const isRight = left > plot.over.clientWidth / 2;
    Object.assign(tooltip.style, { left: isRight ? "" : `${left + 12}px`, right: isRight ? `${plot.over.clientWidth - left + 12}px` : "" });
  };

  function draw(element, colours) {
    const chart = JSON.parse(element.dataset.chart);
    const times = chart.lines[0][1].map((_, step) => Math.min(chart.to, chart.start + step * chart.step));
    const date = (parts) => {
      const format = new Intl.DateTimeFormat("en-GB", { timeZone: chart.zone, ...parts });
      return (at) => format.format(at * 1000);
    };
    const [day, minute] = [{ day: "numeric", month: "short" }, { hour: "2-digit", minute: "2-digit" }];
    const second = { ...minute, second: "2-digit" };
    const tick = (step) => date(step >= 86400 ? day : step >= 60 ? minute : second);
    const axis = { stroke: colours.soft, grid: { stroke: colours.line, width: 1 }, ticks: { show: false }, font: "12px system-ui" };
    const tooltip = Object.assign(document.createElement("div"), { className: "tooltip", hidden: true });
    const line = ([label], at) => ({
      label, width: 1.7, stroke: colours.lines[at], dash: at ? [6, 3] : [],
      fill: at ? undefined : colours.lines[at].replace("rgb", "rgba").replace(")", ", .13)"),
      // A sample between two gaps has no line.
      points: { show: false, size: 5, fill: colours.lines[at], filter: ({ data }, series) => {
        const all = data[series];
        return [...all.keys()].filter((step) => all[step] != null && all[step - 1] == null && all[step + 1] == null);
      } },
    });
    const isWhole = (_, low, high) => low === high || low <= times[0] && high >= times.at(-1);
    const plot = new uPlot({
      width: element.clientWidth, height: element.clientHeight, legend: { show: false }, cursor: { y: false }, padding: [10, 22, 0, 0],
      tzDate: (at) => uPlot.tzDate(new Date(at * 1000), chart.zone),
      scales: {
        x: { range: (plot, low, high) => times.length < 2 || isWhole(plot, low, high) ? [chart.from, chart.to] : [low, high] },
        y: { range: (_, low, high) => [0, chart.unit === "percent" && high > 50 ? 100 : Math.max(high * 1.1, chart.unit === "rate" ? 1000 : 4)] },
      },
      axes: [
        { ...axis, size: 28, space: 70, values: (_, ticks, index, space, step) => ticks.map(tick(step)) },
        { ...axis, size: chart.unit === "rate" ? 82 : 56, values: (_, ticks) => ticks.map(FORMATS[chart.unit]) },
      ],
      series: [{}, ...chart.lines.map(line)],
      hooks: { draw: [drawMarks(chart.marks, colours)], setCursor: [showValues(tooltip, chart, date({ ...day, ...second }))] },
    }, [times, ...chart.lines.map(([, values]) => values)], element);
    plot.over.append(tooltip);
    return plot;
  }

  function drawAll() {
    for (const plot of plots) plot.destroy();
    const colours = { soft: colour("--soft"), line: colour("--line"), bad: colour("--bad"), lines: ["--first", "--second", "--soft"].map(colour) };
    plots = Array.from(container.querySelectorAll("[data-chart]"), (element) => draw(element, colours));
  }

  async function reload() {
    if (document.hidden || container.matches(":hover")) return;
    const html = await fetch(location.href).then((response) => response.text(), () => "");
    const fresh = new DOMParser().parseFromString(html, "text/html").querySelector("[data-charts]");
    if (!fresh) return;
    container.replaceChildren(...fresh.childNodes);
    drawAll();
  }

  if (container) {
    let width;
    new ResizeObserver(() => { if (width !== (width = container.clientWidth)) drawAll(); }).observe(container);
    matchMedia("(prefers-color-scheme: dark)").addEventListener("change", drawAll);
    setInterval(reload, RELOAD_MS);
  }
}
