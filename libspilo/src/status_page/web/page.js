// @ts-check
// Asks the agent for its overview again and again, and shows it. The agent makes all judgements.
import {html, icon, show, svg, withCommands} from './dom.js';
import {membersDrawing} from './members.js';
import {age, clock, duration} from './units.js';

/** @typedef {import('./overview').Overview} Overview */

const pauseMs = 500;
const hiddenPauseMs = 10000;
const patienceMs = 4000;

/** @param {Overview} overview */
function showVerdict({level, statements, notices}) {
  const headline = html('span', ...statements.map((statement) => html('span.statement', statement)));
  const items = notices.map((notice) => html('li', icon(notice.level), html('span', ...withCommands(notice.text))));
  show('verdict', html(`div.verdict.${level}`, html('h1', icon(level), headline), items.length > 0 && html('ul', ...items)));
}

/** @param {Overview} overview */
function showChange({change, time}) {
  const title = html('h2', 'Last change of the leader');
  if (!change) return show('change', title, html('p.quiet', 'The running agents remember none.'));
  const total = change.phases.reduce((sum, {ms}) => sum + ms, 0);
  // Each phase gets room for its number. The rest of the bar is to scale.
  const least = 4;
  let x = 0;
  const parts = change.phases.flatMap(({ms}, i) => {
    const width = least + (ms / Math.max(total, 1)) * (100 - least * change.phases.length);
    x += width;
    return [
      svg('rect', {x: `${x - width}%`, width: `${width}%`, height: '100%'}),
      svg('text', {x: `${x - width / 2}%`, y: '50%'}, String(i + 1)),
    ];
  });
  show(
    'change',
    title,
    html(
      'p',
      html('strong', `${change.from} → ${change.to} in ${duration(total)}`),
      html('span.quiet', ` at ${clock(change.time, time)}, ${age(time - change.time)} ago`),
    ),
    svg('svg', {class: 'phases', 'aria-hidden': 'true'}, ...parts),
    html('ol.legend', ...change.phases.map(({name, ms}) => html('li', html('strong', duration(ms)), html('span.quiet', name)))),
    !change.whole && html('p.quiet.remark', `This is the time since the lock was free. If ${change.from} failed, the time to detect that came before.`),
  );
}

/** @param {Overview} overview */
function showUpkeep({backup, members, time}) {
  /** @param {number | undefined} at */
  const ago = (at) => (at === undefined ? 'none yet' : `${age(time - at)} ago`);
  const restarts = members.flatMap(({name, restart}) => (restart ? [html('p', html('strong', name), ' ', restart.join(', '))] : []));
  show(
    'upkeep',
    html('h2', 'Last backup'),
    backup
      ? html('p', html('strong', ago(backup.last)), backup.type && ` (${backup.type})`, html('br'), `Last archived WAL: ${ago(backup.archived)}`,
             html('br'), `Last test restore: ${ago(backup.verified)}`)
      : html('p.quiet', 'No node reports backups.'),
    html('h2', 'Pending restarts'),
    ...(restarts.length > 0 ? restarts : [html('p.quiet', 'None.')]),
  );
}

/** @param {Overview} overview */
function showEvents({events = [], time}) {
  const rows = events.map(({time: at, kind, text, outcome, reason}) =>
    html('li', html('time', clock(at, time)), html('strong', kind), html('span.quiet', outcome), html('span.sentence', text, reason && html('span.quiet', ` (${reason})`))),
  );
  show('events', html('h2', 'Events', html('span', 'newest first')), rows.length > 0 ? html('ol', ...rows) : html('p.quiet', 'None.'));
}

/** @param {Overview} overview */
function showDecisions({present, decisions, time}) {
  /**
   * @param {string} tag
   * @param {HTMLElement} when
   * @param {import('./overview').Decision} decision
   */
  const row = (tag, when, {node, rule, sentence}) =>
    html(tag, when, html('strong', node), html('span.quiet', rule), html('span.sentence', ...withCommands(sentence)));
  /** @param {number} at */
  const exactly = (at) => html('time', clock(at, time), html('span.quiet', `.${String(at % 1000).padStart(3, '0')}`));
  show(
    'decisions',
    html('h2', 'Decisions of all nodes', html('span', 'newest first')),
    html(
      'ol',
      ...present.map((decision) => row('li.present', html('strong', 'now'), decision)),
      ...decisions.map((decision) => row('li', exactly(decision.time), decision)),
    ),
  );
}

/** @param {Overview} overview */
function showOverview(overview) {
  const {scope, node, time, level, mode} = overview;
  document.title = `${{ok: '✓', note: '✓', warning: '!', critical: '✕'}[level]} ${scope}`;
  show('top', html('strong', scope), html('span.quiet', `as ${node} sees it at ${clock(time, time)}`));
  showVerdict(overview);
  show('members', html('h2', 'Members', html('span', mode)), membersDrawing(overview));
  showChange(overview);
  showUpkeep(overview);
  showEvents(overview);
  showDecisions(overview);
}

/** @param {import('./overview').Member} member */
function linkToPage({name, api_url}) {
  const origin = /^https?:\/\/[^/]+/.exec(api_url);
  if (!origin) return [];
  const link = html('a', name);
  link.setAttribute('href', `${origin[0]}/status/`);
  return [' ', link];
}

/** @param {Overview | undefined} last */
function showOutage(last) {
  document.title = `? ${last?.scope ?? 'Cluster status'}`;
  if (!last) return show('outage', icon('warning'), html('p', html('strong', 'This node does not answer.')));
  const links = last.members.filter(({name}) => name !== last.node).flatMap(linkToPage);
  show(
    'outage',
    icon('warning'),
    html(
      'p',
      html('strong', `${last.node} does not answer this page.`),
      ` All below is from ${clock(last.time, Date.now())}, and may be wrong by now.`,
      links.length > 0 && ' Ask another member:',
      ...links,
    ),
  );
}

/** @returns {Promise<Overview | undefined>} */
async function fetchOverview() {
  const request = new AbortController();
  const timer = setTimeout(() => request.abort(), patienceMs);
  try {
    // fetch() refuses a relative address if the address of the page has a password.
    const response = await fetch(`${location.origin}${location.pathname}overview.json`, {signal: request.signal});
    return response.ok ? await response.json() : undefined;
  } catch {
    return undefined;
  } finally {
    clearTimeout(timer);
  }
}

/** @type {Overview | undefined} */
let last;
let wakeUp = () => {};
document.addEventListener('visibilitychange', () => wakeUp());
for (;;) {
  const overview = await fetchOverview();
  // The page counts as outdated until it shows the answer, so an error below can't leave old good news.
  document.body.classList.add('outdated');
  if (overview) {
    last = overview;
    showOverview(overview);
    show('outage');
    document.body.classList.remove('outdated');
  } else {
    showOutage(last);
  }
  await new Promise((resolve) => {
    wakeUp = () => resolve(undefined);
    setTimeout(resolve, document.hidden ? hiddenPauseMs : pauseMs);
  });
}
