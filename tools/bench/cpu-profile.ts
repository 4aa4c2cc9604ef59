/* V8's CPU profiles (node --cpu-prof), summed up by owner or by function. */

export interface CpuProfile {
  readonly nodes: readonly ProfileNode[];
  /** The node that each sample saw, and the microseconds before it. */
  readonly samples: readonly number[];
  readonly timeDeltas: readonly number[];
}

interface ProfileNode {
  readonly id: number;
  readonly callFrame: {
    readonly functionName: string;
    readonly url: string;
    readonly lineNumber: number;
  };
}

export interface Share {
  readonly name: string;
  /** Part of the time that was not idle, 0 to 1. */
  readonly part: number;
}

/** Gives each function of a bundle the name of its module, which esbuild writes into a comment. Lines count from that comment. */
export function unbundled(profile: CpuProfile, read: (url: string) => string): CpuProfile {
  const bundles = new Map<string, readonly string[]>();
  const nodes = profile.nodes.map(({ id, callFrame }) => {
    const { url, lineNumber, functionName } = callFrame;
    if (!url.includes('/dist/program/')) return { id, callFrame };
    const lines = bundles.get(url) ?? read(url).split('\n');
    bundles.set(url, lines);
    let at = lineNumber;
    while (at > 0 && !lines[at]?.startsWith('// ')) at -= 1;
    return {
      id,
      callFrame: { functionName, url: `/${lines[at]?.slice(3)}`, lineNumber: lineNumber - at - 1 },
    };
  });
  return { ...profile, nodes };
}

/** Self times by owner: a package, a module of ours, Node, the garbage collector. */
export function byOwner(profiles: readonly CpuProfile[]): readonly Share[] {
  return shares(profiles, ({ functionName, url }) => ownerOf(functionName, url));
}

/** Self times by function. */
export function byFunction(profiles: readonly CpuProfile[]): readonly Share[] {
  return shares(profiles, ({ functionName, url, lineNumber }) => {
    const file = url.replace(/^.*\/(node_modules|dist)\//, '');
    const name = functionName === '' ? 'anonymous' : functionName;
    return url === '' ? name : `${name} ${file}:${lineNumber + 1}`;
  });
}

function ownerOf(functionName: string, url: string): string {
  if (functionName === '(garbage collector)') return 'garbage collection';
  if (/^write(v|Buffer)$/.test(functionName) && url === '') return 'writes to sockets and files';
  if (functionName === '(program)') return 'native code of V8 and Node';
  const package_ = /\/node_modules\/((?:@[^/]+\/)?[^/]+)\/(?!.*\/node_modules\/)/.exec(url)?.[1];
  if (package_ !== undefined) return package_;
  const room = /\/dist\/src\/(chain\/store|[^/]+)\//.exec(url)?.[1];
  if (room !== undefined) return `src/${room}`;
  if (
    /^node:internal\/(http2|streams|stream_base|js_stream)|^node:(net|stream|_?http|internal\/http)/.test(
      url,
    )
  ) {
    return 'node: http2, http, net, streams';
  }
  return url.startsWith('node:') ? 'node: others' : 'native calls';
}

/** The start of the profile shows as the inspector's module, or as its native `dispatch`. */
function isWork({ functionName, url }: ProfileNode['callFrame']): boolean {
  return url === '' ? !['(idle)', 'dispatch'].includes(functionName) : url !== 'node:inspector';
}

function shares(
  profiles: readonly CpuProfile[],
  nameOf: (frame: ProfileNode['callFrame']) => string,
): readonly Share[] {
  const sums = new Map<string, number>();
  let all = 0;
  for (const { nodes, samples, timeDeltas } of profiles) {
    const names = new Map(
      nodes.map(({ id, callFrame }) => [id, isWork(callFrame) ? nameOf(callFrame) : undefined]),
    );
    for (const [i, sample] of samples.entries()) {
      const name = names.get(sample);
      if (name === undefined) continue;
      const micros = timeDeltas[i] ?? 0;
      sums.set(name, (sums.get(name) ?? 0) + micros);
      all += micros;
    }
  }
  return [...sums]
    .map(([name, micros]) => ({ name, part: micros / all }))
    .sort((a, b) => b.part - a.part);
}
