// The parts of ../openapi.json that the console reads. This file is for tsc and is not served.

interface Failure { code: string; what: string; place: string | null; remedy: string | null; retry?: boolean }
interface Session { user: string | null; grants: string[]; peer: string; version: string; sql: boolean; savepoint_dir: boolean }
interface Dev { peers: { name: string; running: boolean }[]; max_peers: number; load: number }

interface Member {
  name: string; id: string; address: string; zone: string | null; state: string;
  drained: boolean; leaders: number; replicas: number; trouble: string | null; no_data?: boolean;
}
interface Replica { name: string; state: "holding" | "coming" | "leaving" }
interface Partition {
  id: number; first_slot: number; last_slot: number; leader: string | null; replicas: Replica[];
  rows: number; bytes: number; under_replicated: number;
}
interface Move {
  partition: number; why: string; coming: string[]; leaving: string[]; step: string;
  bytes_done: number; bytes_total: number; paused: boolean;
}
interface PartitionChange { parents: number[]; children: number[]; bytes_copied: number; bytes: number }
interface Partitioning {
  wanted: number; reason: string; left: number; obstacle: string | null; failure: string | null;
  changes: PartitionChange[];
}
interface Rebalance { moves: Move[]; pause: { by: string } | null; partitioning: Partitioning }
interface Finding { severity: string; kind: string; what: string; evidence: string[]; remedy: string; command: string | null }
interface Doctor { findings: Finding[] }
interface Figures {
  incarnation: string; uptime_ms: number; commands: number; pipeline_events: number; commit_latency: number[];
  memory_used: number; memory_limit: number; memory_resident?: number;
}
interface PeerStats {
  name: string; id: string; up: boolean; error: string | null; http: string | null; figures: Figures | null;
}
interface Stats { latency_bounds_us: number[]; peers: PeerStats[] }

interface MapInfo {
  name: string; keys: string; values: string; ttl_ms: number; max_entries: number; max_bytes: number;
  eviction: string; replicated: boolean; entries?: number; bytes?: number;
}
interface Entry { key: string; key_base64?: string; value: string; codec?: string; expires_ms?: number | null }
interface EntryPage { entries: Entry[]; next_page: string | null }

interface Pipeline {
  name: string; kind: string; arguments: unknown; state: string; error: Failure | null; launched_ms: number;
  restored_from: string | null; checkpoints: { interval_ms: number; keep: number } | null;
}
interface Stage {
  uid: string; label: string; role: string; map: string | null; events_in: number; events_out: number; rate: number;
  late: number; dead_letters: number; watermark_ms: number | null; watermark_lag_ms: number | null; ended: boolean;
  state_bytes: number; backpressure: number; progress: { done: number; total: number } | null; states: string[];
  counters: Record<string, number>; gauges: Record<string, number | null>; errors: string[];
}
interface Edge { from: string; to: string; routing: string }
interface PipelineReport extends Pipeline { plan: string; stages: Stage[]; edges: Edge[]; missing_partitions: number[] }
interface Savepoint { url: string; problem: string | null; pipeline: string; purpose: string; created_ms: number; bytes: number }

interface AppField { name: string; sql_type: string }
interface AppFunction { name: string; kind: string; parameters: AppField[]; results: AppField[] }
interface AppVersion { number: number; file_name: string; bytes: number; sha256: string; deployed_ms: number }
interface App { name: string; active_version: number; tasks: string[]; functions: AppFunction[]; versions: AppVersion[] }
interface AppWorker {
  app: string; peer: string; version: number | null; problem: string; calls: number; failures: number;
  call_micros: number; restarts: number; log: string[];
}
interface AppList { apps: App[]; workers: AppWorker[]; silent_peers: string[] }

interface SqlStart {
  type: "start"; tag: string; columns: { name: string; type: string }[]; updating: boolean; bounded: boolean;
  job: string | null; session: string | null; last: boolean; warnings?: string[];
}
interface SqlChange { change: "insert" | "update_before" | "update_after" | "delete"; values: (string | null)[] }
type SqlLine =
  | SqlStart
  | { type: "rows"; rows: SqlChange[] }
  | { type: "end" | "heartbeat" | "done" }
  | { type: "error"; error: Failure };

/** An element to be drawn. Properties that start with `on` are listeners; `key` identifies it among its siblings. */
interface Tag { name: string; props: Record<string, unknown>; children: (Tag | string)[] }
type Child = Tag | string | number | false | null | undefined | Child[];

/** A page is created when it is entered, and its signal is aborted when it is left. */
interface Page { title: string; view: () => Child }
