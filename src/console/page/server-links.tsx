import { useAsked } from './asked.js';
import { report, tick } from './live.js';
import { linkTo, type ViewName } from './place.js';
import { ask } from './request.js';

interface ServersJson {
  readonly servers: readonly { readonly id: string; readonly clientUrls: readonly string[] }[];
}

/** The URLs at which the servers take clients. */
export function useServers(): ServersJson['servers'] {
  const { answer } = useAsked(
    (signal) => ask<ServersJson>('/v1/servers', { signal }),
    [],
    `${report.value?.epoch} ${Math.floor(tick.value / 3)}`,
  );
  return answer?.servers ?? [];
}

/** For a list that each server keeps for itself. */
export function ServerLinks({ view }: { readonly view: ViewName }) {
  const links = useServers().flatMap(({ id, clientUrls }) => {
    const url = clientUrls
      .map((each) => URL.parse(each))
      .find((each) => each?.protocol.startsWith('http'));
    return url && url.origin !== location.origin
      ? { id, href: `${url.origin}/${linkTo(view)}` }
      : [];
  });
  return (
    <p class="hint">
      This list covers one server, {location.host}
      {view === 'watches' && ', or one of its workers'}.
      {links.map(({ id, href }, at) => [
        at === 0 ? ' See also ' : ', ',
        <a key={id} href={href}>
          {id}
        </a>,
      ])}
      {links.length > 0 && '.'}
    </p>
  );
}
