import type { ComponentChild } from 'preact';

/** Labelled values side by side. Those that are undefined are left out. */
export function Facts({ of }: { readonly of: Readonly<Record<string, ComponentChild>> }) {
  const known = Object.entries(of).filter(([, value]) => value !== undefined);
  return (
    <dl class="facts">
      {known.map(([name, value]) => (
        <div key={name}>
          <dt>{name}</dt>
          <dd>{value}</dd>
        </div>
      ))}
    </dl>
  );
}
