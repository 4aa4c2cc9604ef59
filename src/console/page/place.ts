import { signal } from '@preact/signals';

/* The part of the address after the `#` says what is shown, so that a link leads there, and the browser's buttons work. */

export const views = [
  'chain',
  'servers',
  'keys',
  'usage',
  'writes',
  'locks',
  'leases',
  'watches',
] as const;
export type ViewName = (typeof views)[number];

export interface Place {
  readonly view: ViewName;
  readonly fields: Readonly<Record<string, string>>;
}

function placeIn(hash: string): Place {
  const [name = '', query = ''] = hash.replace(/^#\/?/, '').split(/\?(.*)/s);
  const view = views.find((each) => each === name) ?? 'chain';
  return { view, fields: Object.fromEntries(new URLSearchParams(query)) };
}

export const place = signal(placeIn(location.hash));

addEventListener('hashchange', () => {
  place.value = placeIn(location.hash);
});

export function linkTo(
  view: ViewName,
  fields: Readonly<Record<string, string | undefined>> = {},
): string {
  const set = Object.entries(fields).filter((field): field is [string, string] =>
    Boolean(field[1]),
  );
  const query = new URLSearchParams(set).toString();
  return `#/${view}${query && `?${query}`}`;
}

export function go(
  view: ViewName,
  fields: Readonly<Record<string, string | undefined>> = {},
): void {
  location.hash = linkTo(view, fields);
}

/** Goes there without a new step for the browser's button back. */
export function slide(
  view: ViewName,
  fields: Readonly<Record<string, string | undefined>> = {},
): void {
  const link = linkTo(view, fields);
  history.replaceState(undefined, '', link);
  place.value = placeIn(link);
}
