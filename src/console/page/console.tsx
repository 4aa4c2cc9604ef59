import { type ComponentChild, Fragment } from 'preact';
import { ChainView } from './chain-view.js';
import { ChangesView } from './changes-view.js';
import { KeysView } from './keys-view.js';
import { LeasesView } from './leases-view.js';
import { report, trouble } from './live.js';
import { LocksView } from './locks-view.js';
import { Login, LogoutButton, session } from './login.js';
import { countText } from './numbers.js';
import { Outage } from './outage.js';
import { linkTo, place, titles, type ViewName, views } from './place.js';
import { ServersView } from './servers-view.js';
import { ThemeButton } from './theme.js';
import { TopView } from './top-view.js';
import { UndoView } from './undo-view.js';
import { UsageView } from './usage-view.js';
import { WatchesView } from './watches-view.js';
import { FollowRights, WithRights } from './with-rights.js';
import { WritesView } from './writes-view.js';

const contents: Readonly<Record<ViewName, () => ComponentChild>> = {
  chain: () => <ChainView />,
  servers: () => <ServersView />,
  keys: () => <WithRights view={(rights) => <KeysView {...rights} />} />,
  changes: () => <WithRights view={(rights) => <ChangesView {...rights} />} />,
  undo: () => <WithRights view={(rights) => <UndoView {...rights} />} />,
  usage: () => <WithRights view={(rights) => <UsageView {...rights} />} />,
  top: () => forOperators(<TopView />),
  writes: () => forOperators(<WritesView />),
  locks: () => <WithRights view={(rights) => <LocksView {...rights} />} />,
  leases: () => forOperators(<LeasesView />),
  watches: () => forOperators(<WatchesView />),
};

function forOperators(view: ComponentChild) {
  return (
    <>
      <FollowRights />
      {view}
    </>
  );
}

export function Console() {
  const { view } = place.value;
  document.title = `${titles[view]} – KeychainDB`;
  return (
    <>
      <header class="bar">
        <a class="brand" href="#/chain">
          <svg viewBox="0 0 30 12" aria-hidden="true">
            <circle cx="6" cy="6" r="4.6" />
            <path d="M10.600 6h8.800" />
            <circle cx="24" cy="6" r="4.6" />
          </svg>
          KeychainDB
        </a>
        <nav aria-label="Views">
          {views.map((name) => (
            <a key={name} href={linkTo(name)} aria-current={name === view ? 'page' : undefined}>
              {titles[name]}
            </a>
          ))}
        </nav>
        <div class="bar-end">
          <Health />
          <LogoutButton />
          <ThemeButton />
        </div>
      </header>
      <main>
        <h1 class="unseen">{titles[view]}</h1>
        <Outage />
        <Login />
        <Fragment key={`${view} ${session.value}`}>{contents[view]()}</Fragment>
      </main>
    </>
  );
}

function Health() {
  const status = report.value;
  if (trouble.value !== undefined) return <Light tone="bad" text="No answer" />;
  if (status === undefined) return <Light tone="wait" text="Connecting" />;
  const count = status.problems.length;
  if (count === 0) return <Light tone="good" text="Healthy" />;
  const isPassing = status.problems.every(({ passing }) => passing);
  return <Light tone={isPassing ? 'wait' : 'bad'} text={countText(count, 'problem')} />;
}

function Light({ tone, text }: { readonly tone: string; readonly text: string }) {
  return (
    <span role="status">
      <a class={`light ${tone}`} href="#/chain">
        {text}
      </a>
    </span>
  );
}
