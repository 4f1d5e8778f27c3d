/** Locks, queues and a cache on a Synaxis cluster. Begin with connect(). All durations are in milliseconds. */
export type { AcquireOptions } from './acquire';
export type { Abortable } from './arguments';
export { Cache, type FillOptions, type SetOptions } from './cache';
export { type CallOptions, JobError, JobTimeoutError } from './call';
export {
  Client, type CommandOptions, connect, type ConnectOptions, type LockOptions, type SemaphoreOptions,
} from './client';
export type { Logger } from './cluster';
export { CommitError } from './commit';
export { Election, type Leader } from './election';
export {
  DeniedError, LockedError, LockLostError, RefusedError, StoppedError, SynaxisError, UnavailableError,
  UnknownOutcomeError,
} from './errors';
export type { JobFailure } from './failure';
export { Job, type JobState, type JobStatus } from './job';
export { Lock } from './lock';
export { type CommitOptions, DeadLetter, type Handler, type Message, Postpone, Retry } from './message';
export type { Bytes, Command, Reply, Value } from './protocol';
export type { PublishOptions } from './publish';
export {
  type AlterOptions, type DeadMessage, type GroupOptions, type LimitOptions, type ListedDeadMessage, Queue,
  type TopicOptions,
} from './queue';
export type { Schedule, ScheduleInfo, ScheduleOptions } from './schedule';
export type { Counts, MessageState, Outcome, ScanState } from './state';
export { type FailureHook, PreparedCall, type RunningJob, Task, type TaskCall, type TaskHook } from './task';
export type { JobOptions, TaskDefaults, TaskOptions } from './task_options';
export type { TaskWorkOptions } from './task_worker';
export { Tasks, type TasksOptions } from './tasks';
export type { WaitOptions } from './waiting';
export type { WorkOptions } from './worker';
