import { Lab } from '../lab/processes/cluster.js';
import { filesOf } from '../lab/processes/command-lines.js';
import { code, page, prose } from './markdown.js';

/** Labels that every value has, and the one of a histogram's buckets. */
const commonLabels = ['role', 'id', 'le'];

/** Asks a real server, since each role defines its metrics when it starts. With TLS, it has all that there are. */
export async function metricsPage(): Promise<string> {
  const calm = ['--detection-ms', '30000'];
  const lab = await Lab.start({ servers: 1, args: ['--secure', '--no-users', ...calm] });
  try {
    lab.tls = filesOf(lab, 'admin');
    // Metrics of requests show their labels after the first one.
    await lab.client({ timeoutMs: 60_000 }).put('key', 'value');
    await lab.json('server-1', '/v3/maintenance/status', {});
    return pageOf(await lab.metrics('server-1'));
  } finally {
    await lab.stop();
  }
}

function pageOf(scraped: string): string {
  const described = [...scraped.matchAll(/^# HELP (\w+) (.*)\n# TYPE \w+ (\w+)$/gm)];
  const lines = described
    .filter(([, name = '']) => !/^(process|nodejs)_/.test(name))
    .sort(([, one = ''], [, other = '']) => (one < other ? -1 : 1))
    .map(([, name = '', help = '', type = '']) => {
      const isUsual = type === (name.endsWith('_total') ? 'counter' : 'gauge');
      return `- ${code(name + labelsOf(name, scraped))} ${isUsual ? '' : `(${type}) `}${prose(help)}`;
    });
  return page('Metrics', 'a running server', [
    'Every process serves the metrics of its roles at `/metrics`, with the labels `role` and `id`, and Node’s `process_*` and\n' +
      '`nodejs_*`. Unless a line says otherwise, a name that ends in `_total` is a counter, and any other a gauge.\n' +
      '[Monitoring](../monitoring.md) says which ones to watch.',
    lines.join('\n'),
  ]);
}

function labelsOf(name: string, scraped: string): string {
  const samples = scraped.matchAll(new RegExp(`^${name}(?:_count)?\\{(.*)\\} `, 'gm'));
  const labels = [...samples].flatMap(([, pairs = '']) =>
    [...pairs.matchAll(/(\w+)="[^"]*"/g)].map(([, label = '']) => label),
  );
  const own = [...new Set(labels)].filter((label) => !commonLabels.includes(label));
  return own.length === 0 ? '' : `{${own.sort().join(',')}}`;
}
