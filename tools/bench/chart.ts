/** One line of the chart. */
export interface Series {
  readonly name: string;
  readonly color: string;
  readonly isDashed?: boolean;
  readonly points: readonly { readonly servers: number; readonly perSecond: number }[];
}

/** Pixels. The names of the lines stand to the right of the plot. */
const size = { width: 750, height: 340 };
const plot = { left: 64, right: 480, top: 44, bottom: 292 };
const lineHeight = 16;

/** Reads a second by the number of servers, as SVG. It has a background of its own, so that it reads on a dark page. */
export function chartOf(title: string, all: readonly Series[]): string {
  const series = all.filter(({ points }) => points.length > 0);
  const points = series.flatMap((each) => each.points);
  const counts = [...new Set(points.map(({ servers }) => servers))];
  const most = Math.max(1, ...points.map(({ perSecond }) => perSecond));
  const step = stepFor(most);
  const lines = Math.ceil(most / step);
  const x = (servers: number): number =>
    Math.round(
      plot.left +
        16 +
        ((servers - 1) / Math.max(1, Math.max(...counts) - 1)) * (plot.right - plot.left - 32),
    );
  const y = (perSecond: number): number =>
    Math.round(plot.bottom - (perSecond / (lines * step)) * (plot.bottom - plot.top));
  const grid = Array.from({ length: lines + 1 }, (_, i) => i * step).flatMap((value) => [
    `<path d="M${plot.left} ${y(value)}H${plot.right}" stroke="#e1e4e8"/>`,
    text(plot.left - 8, y(value) + 4, value.toLocaleString('en-US'), 'text-anchor="end"'),
  ]);
  const drawn = series.flatMap(({ color, isDashed, points: own }) => {
    const at = own.map(({ servers, perSecond }) => [x(servers), y(perSecond)]);
    const line = `<polyline points="${at.join(' ')}" fill="none" stroke="${color}" stroke-width="2"`;
    if (isDashed === true) return [`${line} stroke-dasharray="4 4"/>`];
    return [
      `${line}/>`,
      ...at.map(([cx, cy]) => `<circle cx="${cx}" cy="${cy}" r="4" fill="${color}"/>`),
    ];
  });
  const ends = series.map((each) => ({ ...each, at: y(each.points.at(-1)?.perSecond ?? 0) + 4 }));
  let free = 0;
  const names = ends
    .sort((a, b) => a.at - b.at)
    .map(({ name, color, at }) => {
      free = Math.max(free + lineHeight, at);
      return text(plot.right + 4, free, name, `fill="${color}"`);
    });
  const middle = 'text-anchor="middle"';
  return [
    `<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 ${size.width} ${size.height}" width="${size.width}" role="img" font-family="sans-serif" font-size="13" fill="#444d56">`,
    `<title>${title}</title>`,
    '<rect width="100%" height="100%" fill="#fff"/>',
    text(12, 22, title, 'font-weight="bold"'),
    ...grid,
    ...counts.map((count) => text(x(count), plot.bottom + 18, `${count}`, middle)),
    text((plot.left + plot.right) / 2, plot.bottom + 38, 'servers', middle),
    ...drawn,
    ...names,
    '</svg>\n',
  ].join('\n');
}

/** A round distance between the lines of the grid, which gives at most five of them above zero. */
function stepFor(most: number): number {
  const power = 10 ** Math.floor(Math.log10(most / 5));
  return ([1, 2, 5].find((factor) => 5 * factor * power >= most) ?? 10) * power;
}

function text(x: number, y: number, words: string, attributes: string): string {
  return `<text x="${x}" y="${y}" ${attributes}>${words}</text>`;
}
