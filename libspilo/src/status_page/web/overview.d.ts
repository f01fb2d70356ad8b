// The answer to GET /status/overview.json, which ../overview.cpp writes. Times are in milliseconds since 1970.

export type Level = 'ok' | 'note' | 'warning' | 'critical';

export interface Member {
  name: string;
  api_url: string;
  /** "host:port" of its PostgreSQL server. Empty: unknown. */
  address: string;
  /** Its zone. */
  site?: string;
  /** What it lacks to do a primary's whole job. */
  unfit?: string[];
  role: string;
  leads: boolean;
  level: Level;
  state: string;
  /** The member that it streams from, or that it is configured to stream from. Empty: none. */
  upstream: string;
  link: 'sync' | 'quorum' | 'async' | 'none';
  timeline?: number;
  lsn?: string;
  /** Bytes of WAL that it has not replayed. */
  lag?: number;
  /** Why it would not be elected. Empty: it could be elected. */
  obstacle?: string;
  /** Its running task, or why it does not answer. */
  detail: string;
  tags: string[];
  /** Present if it needs a restart: the changed parameters. */
  restart?: string[];
}

export interface Decision {
  time: number;
  node: string;
  rule: string;
  sentence: string;
}

export interface Overview {
  scope: string;
  node: string;
  time: number;
  mode: string;
  level: Level;
  /** The statements as one text. */
  headline: string;
  /** Short sentences: whether writes work, whether a failover could succeed, and what waits. */
  statements: string[];
  notices: {level: Level; text: string}[];
  members: Member[];
  change?: {from: string; to: string; time: number; whole: boolean; phases: {name: string; ms: number}[]};
  backup?: {last?: number; archived?: number; verified?: number; type: string};
  /** The newest comes first. */
  events?: {time: number; kind: string; text: string; outcome: string; reason: string}[];
  /** The decision that applies on each member. */
  present: Decision[];
  /** The newest comes first. */
  decisions: Decision[];
}
