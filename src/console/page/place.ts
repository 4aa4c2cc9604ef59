import { signal } from '@preact/signals';
import { loginRefusal } from './request.js';
import { mayDiscard } from './unsaved.js';

/* The part of the address after the `#` says what is shown, so that a link leads there, and the browser's buttons work. */

export const titles = {
  chain: 'Chain',
  servers: 'Servers',
  keys: 'Keys',
  changes: 'Changes',
  undo: 'Undo',
  usage: 'Usage',
  top: 'Top',
  writes: 'Writes',
  locks: 'Locks',
  leases: 'Leases',
  watches: 'Watches',
} as const;
export type ViewName = keyof typeof titles;
export const views = Object.keys(titles) as readonly ViewName[];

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

// The browser has moved already, by a link or by its buttons. If the user stays, the former address becomes its newest one.
addEventListener('hashchange', ({ oldURL }) => {
  if (!enter(placeIn(location.hash))) history.pushState(undefined, '', oldURL);
});

/** False: the user would rather keep a draft. */
function enter(next: Place): boolean {
  if (editorOf(next) !== editorOf(place.value) && !mayDiscard()) return false;
  if (next.view !== place.value.view) loginRefusal.value = undefined;
  place.value = next;
  return true;
}

/** A draft lasts while this stays the same. The editor of a key also stays open in another folder. */
function editorOf({ view, fields: { key, at, new: isNew } }: Place): string {
  return JSON.stringify(view === 'keys' ? [key, at, isNew] : view);
}

/** It may have commas, as the pages print it. Undefined: the text is no revision. */
export function revisionIn(text = ''): number | undefined {
  const isRevision = /^[1-9](\d{0,14}|\d{0,2}(,\d{3}){1,4})$/.test(text);
  return isRevision ? Number(text.replaceAll(',', '')) : undefined;
}

type Fields = Readonly<Record<string, string | undefined>>;

export function linkTo(view: ViewName, fields: Fields = {}): string {
  const set = Object.entries(fields).filter((field): field is [string, string] =>
    Boolean(field[1]),
  );
  const query = new URLSearchParams(set).toString();
  return `#/${view}${query && `?${query}`}`;
}

export function go(view: ViewName, fields?: Fields): void {
  location.hash = linkTo(view, fields);
}

/** Where the reader is: a folder, a key, a state of the past. */
export interface KeysPlace {
  readonly prefix: string;
  readonly key: string;
  readonly at: number | undefined;
}

interface KeysChange extends Partial<KeysPlace> {
  readonly isNew?: boolean;
}

export function goToKeys(change: KeysChange): void {
  location.hash = linkAfter(change);
}

/** Moves through the states of the data, without a new step for the browser's button back. */
export function slideTo(at: number | undefined): void {
  const link = linkAfter({ at });
  if (enter(placeIn(link))) history.replaceState(undefined, '', link);
}

function linkAfter(change: KeysChange): string {
  const { prefix, key, at } = { ...keysPlace(), ...change };
  return linkTo('keys', { prefix, key, at: at?.toString(), new: change.isNew ? '1' : undefined });
}

export function keysPlace(): KeysPlace {
  const { prefix = '', key = '', at } = place.value.fields;
  return { prefix, key, at: revisionIn(at) };
}
