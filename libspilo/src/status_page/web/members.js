// @ts-check
// The drawing of the members: a tree in which each member stands beside its upstream.
import {html, icon, svg} from './dom.js';
import {age, bytes} from './units.js';

/** @typedef {import('./overview').Member} Member */
/** @typedef {import('./overview').Overview} Overview */

const longestSpan = 5 * 60000;
const shortestSpan = 10000;
const longestGap = 15000;
// A smaller scale would show a few kilobytes as a mountain.
const smallestScale = 1 << 20;

/**
 * The lag of each member. The browser collects it, because an idle agent records nothing.
 * @type {{time: number, lags: Map<string, number | undefined>}[]}
 */
let samples = [];

/** @param {Overview} overview */
function record({time, members}) {
  samples = samples.filter((sample) => sample.time > time - longestSpan && sample.time < time);
  samples.push({time, lags: new Map(members.map((member) => [member.name, member.lag]))});
}

/** @param {string} name */
function lagChart(name) {
  const end = samples[samples.length - 1].time;
  const span = Math.max(end - samples[0].time, shortestSpan);
  const peak = Math.max(...samples.map(({lags}) => lags.get(name) ?? 0));
  /** @type {[number, number][][]} Unknown lags and pauses of the page interrupt the line. */
  const lines = [];
  let before = -Infinity;
  for (const {time, lags} of samples) {
    const lag = lags.get(name);
    if (lag !== undefined) {
      if (time - before > longestGap) lines.push([]);
      const x = 100 - ((end - time) / span) * 100;
      lines[lines.length - 1].push([+x.toFixed(2), +(100 - (lag / Math.max(peak, smallestScale)) * 100).toFixed(1)]);
    }
    before = lag === undefined ? -Infinity : time;
  }
  const area = lines.map((line) => `M${line[0][0]},100L${line.join(' ')}V100z`).join('');
  return html(
    'div.chart',
    svg(
      'svg',
      {viewBox: '0 0 100 100', preserveAspectRatio: 'none', 'aria-hidden': 'true'},
      svg('path', {class: 'area', d: area}),
      svg('path', {class: 'line', d: lines.map((line) => `M${line.join(' ')}`).join('')}),
    ),
    html('p', html('span', `last ${age(span)}`), html('span', `peak ${bytes(peak)}`)),
  );
}

/**
 * @param {string} name
 * @param {string} value
 */
function fact(name, value) {
  return html('div', html('dt', name), html('dd', value));
}

/** @param {Member} member */
function card(member) {
  const {name, lag, timeline, lsn, obstacle} = member;
  const tags = member.tags.filter((tag) => tag !== `replicatefrom: ${member.upstream}`); // the arrow tells this
  return html(
    `article.member.${member.level}${member.leads ? '.leads' : ''}`,
    html('header', html('h3', name), html('span.role', member.role)),
    html('p.state', icon(member.level), member.state),
    member.address && html('p.address.quiet', member.address),
    member.detail && html('p.quiet', member.detail),
    html(
      'dl',
      member.site && fact('Site', member.site),
      lag !== undefined && fact('Lag', bytes(lag)),
      timeline !== undefined && fact('Timeline', String(timeline)),
      lsn && fact('LSN', lsn),
    ),
    lag !== undefined && lagChart(name),
    obstacle !== undefined && (obstacle ? html('p.election.quiet', `Can’t take over: ${obstacle}`) : html('p.election', 'Can take over')),
    member.unfit && html('p.unfit.quiet', `Lacks ${member.unfit.join(', ')}`),
    tags.length > 0 && html('p.tags', ...tags.map((tag) => html('span', tag))),
  );
}

/** @param {Overview} overview */
export function membersDrawing(overview) {
  record(overview);
  const {members} = overview;
  const waiting = new Set(members);
  /**
   * @param {Member} member
   * @param {boolean} isRoot
   * @returns {HTMLElement}
   */
  const branch = (member, isRoot) => {
    waiting.delete(member);
    const followers = [...waiting].filter(({upstream}) => upstream === member.name);
    return html(
      followers.length > 0 ? 'li.followed' : 'li',
      !isRoot && html(`span.link.${member.link}`, member.link === 'none' ? 'no stream' : member.link),
      card(member),
      followers.length > 0 && html('ul', ...followers.map((follower) => branch(follower, false))),
    );
  };
  // The last list has the members that follow each other in a circle.
  const roots = [...members.filter(({leads}) => leads), ...members.filter(({upstream}) => !upstream), ...members];
  return html('ul.tree', ...roots.map((member) => waiting.has(member) && branch(member, true)));
}
