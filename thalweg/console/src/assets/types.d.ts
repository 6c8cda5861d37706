// The fields of the API that the pages use. Not served.

/** An integer above 2^53 is a bigint. */
type Int64 = number | bigint;
type Child = Node | string | Int64 | null | undefined | false | Child[];
type Tone = "good" | "warn" | "bad" | "info" | "plain";
type Values = Record<string, unknown>;
type Reply<T> = { data: T; command: string | null; notes: string[] };

type Fault = { problem: string; effects?: string[]; remedy: string };
type LogDir = { path: string; error: string | null; size_bytes: number; usable_bytes: number; total_bytes: number | null };
type Broker = {
  broker: number; address: string | null; rack: string | null; up: boolean; cordoned: boolean; draining: boolean; state: string | null;
  leaders: number; replicas: number; out_of_sync: number; log_dirs: LogDir[];
};
type Partition = {
  partition: number; leader: number | null; replicas: number[]; isr: number[];
  log_start_offset: Int64 | null; log_end_offset: Int64 | null; tier?: Tier;
};
type Tier = {
  partition: number; state: string; local_start_offset: Int64; uploaded_end_offset: Int64 | null;
  local_bytes: number; bucket_bytes: number; pending_bytes: number; pending_ms: number | null; is_backup: boolean;
};
type Config = { name: string; value: string | null; source: string; read_only: boolean };
type Segment = {
  base_offset: Int64; next_offset: Int64; size_bytes: number; is_active: boolean; is_held: boolean;
  rule: string; why: string; until_ms: Int64 | null;
};
type Hold = {
  group: string; partition: number; is_known: boolean; offset: Int64 | null; unread_bytes: number; held_since_ms: number | null;
  lost_count: number; lost_to: string | null;
};
type Cleaner = { partition: number; broker: number; cleaned_offset: Int64; dirty_bytes: number; why: string };
/** `json` is text, so that its numbers stay exact. */
type Decoding = { id: number; json: string | null; error: string | null };
type Field = { size: number; text: string | null; base64: string | null; schema?: Decoding } | null;
type SubjectSummary = { subject: string; version: number | null; id: number | null; type: string | null };
type DiffLine = { change: "added" | "removed" | "same"; text: string };
type KafkaRecord = {
  partition: number; offset: Int64; time_ms: Int64; key: Field; value: Field;
  headers: { key: Field; value: Field }[]; truncated: boolean;
  transaction: { producer_id: Int64; state: "committed" | "aborted" | "open" | "pending" } | null;
};
type Lag = { records: Int64; seconds: number };
type Member = {
  member: string; instance: string | null; client: string; host: string; assignment: Record<string, number[]> | null;
  load_bytes_per_second?: number | null; active_tasks?: string[]; standby_tasks?: string[];
};
type Queue = { waiting?: Int64 | null; delayed?: Int64; in_flight?: Int64; dead_lettered?: Int64; failed?: Int64; deleted?: Int64 };
type GroupPartition = Queue & {
  topic: string; partition: number; committed_offset: Int64 | null; log_end_offset: Int64 | null;
  lag: Int64 | null; time_lag_ms: number | null; member: string | null; paused: boolean;
};
type Pause = { is_whole_group: boolean };
/** `is_paused_classic`: its type is consumer only because it is paused. */
type GroupState = { state: string; type?: string; pause?: Pause | null; is_paused_classic?: boolean };
/** `time_ms` is the time that the position stands for. */
type Resolved = { topic: string; topic_id: string | null; partition: number; time_ms: Int64 | null };
type Diagnosis = { condition: string; is_problem: boolean; summary: string; remedy: string | null; lag: Int64 | null };
type PauseChange = { stored_offsets: { topic: string; partition: number; offset: Int64 }[] };
type Group = Queue & GroupState & {
  assigned_by: string; assigned_by_reason: string | null; unreleased: { client_id: string }[];
  diagnosis: Diagnosis | null; lag_from_log_start: boolean; lag_incomplete?: true; deleted_unread: Int64;
  assignor: string; total_lag: Int64; time_lag_ms: number | null; drained_in_ms: number | null;
  keeping_up: boolean; read_rate: number | null; problem?: string | null; partitions: GroupPartition[]; members: Member[];
};
type Rebalance = {
  generation_id: number; age_ms: number; barrier_ms: number | null; assignment_ms: number | null; moved_count: number;
  protocol: string; members: unknown[]; causes_left_out: number;
  causes: { kind: string; reason: string; member: { client_id: string; client_host: string } }[];
};
type Step = { topic: string; partition: number; from: number[]; to: number[]; bytes: number; reason: string; progress?: string };
type Share = { replicas: number; leaders: number; bytes: number; bytes_in_per_second: number | null; bytes_out_per_second: number | null };
type Policy = Record<string, string | null | undefined>;
type Copy = { state: string; lag_records: Int64 | null; lag_ms: number | null };
type Link = Copy & {
  link: string; settings: { bootstrap: string[] }; topic_count: number; promoted_count: number; problems: (Fault & { serious: boolean })[];
};
type LinkWarning = { kind: string; subject: string; text: string };
type Right =
  | "describe" | "describe_configs" | "alter" | "alter_configs" | "move" | "create_topic" | "register_schema"
  | "read" | "write" | "trim" | "clients" | "delete" | "pause";
type Rights = Partial<Record<Right, boolean>>;
type Acl = Record<"principal" | "permission" | "operation" | "resource_type" | "name" | "pattern" | "host", string>;
/** In an entity, null is the default and a missing part means all. */
type Quota = {
  entity: { user?: string | null; "client-id"?: string | null };
  producer_byte_rate?: Int64; consumer_byte_rate?: Int64; request_percentage?: number;
};
type Limit = {
  name: string; prefixes: string[]; partitions: number | null; min_replicas: number | null; bytes: Int64 | null;
  used_partitions: Int64; used_bytes: Int64 | null; is_full: boolean;
};
type ThrottledUser = { user: string; quota: string; paused_ms: Int64; age_ms: Int64 };
type Findings = { warnings: string[]; findings: string };

interface Routes {
  session: { needs_login: boolean; user: string | null; has_access_token: boolean; version: string };
  login: { token: string };
  logout: null;
  "cluster/health": { healthy: boolean; checks: (Fault & { check: string; status: "ok" | "bad" | "unknown"; detail: string })[]; problems: Fault[]; warnings: Fault[] };
  "cluster/brokers": { cluster_id: string; topics: number; partitions: number; brokers: Broker[] };
  "cluster/coordinators": {
    leader: number | null; members: { id: number; address: string; is_voter: boolean; state: string; lag_count: number }[];
  };
  "cluster/throughput": { time_ms: number; bytes_in: number; bytes_out: number; records_in: number }[];
  "cluster/rights": Rights;
  "cluster/config/list": Config[];
  "cluster/config/set": null;
  "topic/list": {
    topic: string; partitions: number; replicas: number; leaderless_partitions: number; under_replicated_partitions: number;
  }[];
  "topic/usage": Record<string, { size_bytes: number; bytes_in: number; bytes_out: number }>;
  "topic/policies": Record<string, Policy | undefined>;
  "topic/describe": { id: string; durability: string | null; link: { link: string } | null; partitions: Partition[]; configs: Config[] }[];
  "topic/why-kept": { partition: number; segments: Segment[]; compaction: Cleaner[]; groups?: Hold[]; tier?: Tier }[];
  "topic/consume": { records: KafkaRecord[]; cursor: string; ends: string; remaining: Int64; scanned: number; partial: boolean } & Findings;
  "topic/download": { lines: string; count: number; cursor: string; ends: string; remaining: Int64 } & Findings;
  "topic/add-partitions": null;
  "topic/produce": { partition: number; offset: Int64 };
  "topic/create": { topic: string }[];
  "topic/alter": null;
  "topic/trim": (Resolved & { from: Int64; to: Int64; deleted: Int64 })[];
  "topic/delete": null;
  "topic/deleted": {
    topic: string; id: string; deleted_at_ms: number; expires_at_ms: number; deleted_by: string; deleted_from: string;
    partitions: number; kept_partitions: number; size_bytes: number; bucket_bytes: number;
  }[];
  "topic/undelete": { topic: string; replaced_id: string | null };
  "schema/subjects": { subjects: SubjectSummary[]; matching: number; total: number };
  "schema/subject": {
    topic: string | null; versions: number[]; compatibility: string | null; version: number; id: number; type: string; text: string;
    references: { name: string; subject: string; version: number; may_read: boolean }[];
  };
  "schema/diff": { hunks: DiffLine[][] };
  "schema/register": { subject: string; version: number | null; id: number | null };
  "group/list": (GroupState & { group: string; diagnosis?: Diagnosis | null; members?: number; lag?: Int64 | null; time_lag_ms?: number | null })[];
  "group/delete": null;
  "group/pause": PauseChange;
  "group/resume": PauseChange;
  "group/remove-member": Member[];
  "group/problems": { total: number; groups: { group: string; diagnosis: Diagnosis }[] };
  "group/lags": Record<string, Lag>;
  "group/lag-history": (Lag & { time_ms: number })[];
  "group/queue-problems": (Fault & { group: string; is_stopped: boolean })[];
  "group/describe": Group[];
  "group/explain": { rebalances: Rebalance[]; timeline: { age_ms: number; summary: string }[]; journal_age_ms: number };
  "group/seek": (Resolved & { from: Int64 | null; to: Int64; delta: Int64 | null })[];
  "rebalance/plan": {
    plan: { steps: Step[] }; brokers: { broker: number; before: Share; after: Share }[]; stuck: string[]; limits: string[];
    seconds: number; risk: string;
  };
  "rebalance/apply": null;
  "rebalance/status": { plan: Int64 | null; age_ms: number; moves: number; done: number; bytes: number; copied_bytes: number; steps: Step[] };
  "rebalance/cancel": { plan: Int64 };
  "broker/drain": null;
  "broker/undrain": null;
  "link/list": Link[];
  "link/status": Link & {
    topics: (Copy & { topic: string; partition_count: number; expired_count: Int64; failure: string | null; partitions: { error: string | null }[] })[];
    groups: { group: string; is_local: boolean; behind_count: Int64 }[]; waits: { topic: string; reason: string }[];
    poll_age_ms: number | null; missing: LinkWarning[]; warnings: LinkWarning[]; schemas: string;
  };
  "client/list": {
    user: string; client_id: string; address: string; library: string; role: "reader" | "writer" | null; bytes_per_second: number;
    bytes: number; idle_ms: number;
  }[];
  "txn/list": { transactional_id: string; state: string; producer_id: Int64 }[];
  "txn/describe": {
    state: string; producer_id: Int64; producer_epoch: number; timeout_ms: number; open_ms: number | null;
    partitions: { topic: string; partition: number; first_offset: Int64 | null }[];
  }[];
  "user/list": { name: string; credentials: { mechanism: string }[] }[];
  "user/create": null;
  "user/set-password": null;
  "user/delete": null;
  "acl/list": Acl[];
  "acl/add": Acl[];
  "acl/delete": Acl[];
  "quota/list": Quota[];
  "quota/set": null;
  "quota/delete": null;
  "quota/throttled": ThrottledUser[];
  "limit/list": Limit[];
}
