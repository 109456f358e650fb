/**
 * Records who starts a task. The starter is an annotation of the task, which programs of every release keep.
 *
 * @module
 */
import { SHORT_TEXT_MAX_CHARS } from "../../contracts/core/limits.ts";
import { bounded } from "../../contracts/core/formats.ts";
import type { ChangeAuthor } from "../../contracts/history/history_records.ts";
import type { AnnotationEdits } from "../../contracts/resources/annotation_edits.ts";
import { STARTED_BY_ANNOTATION, type TaskRun } from "../../contracts/tasks/task_run.ts";
import { RUN_REQUESTED_BY_ANNOTATION, type TaskSchedule } from "../../contracts/tasks/task_schedule.ts";
import { authorText } from "../history/restarts.ts";
import type { ResourceStore } from "../ports/resource_store.ts";

/** Returns who started a task, such as `ada (login admin@admins)` or `schedule os`. Tasks from kubectl name nobody. */
export function starterOf({ metadata }: TaskRun): string | undefined {
  const starter = metadata.annotations?.[STARTED_BY_ANNOTATION];
  return starter ? bounded(starter, SHORT_TEXT_MAX_CHARS) : undefined;
}

/** Returns the annotation with which a schedule remembers who has asked for its extra task at `dueAt`. */
export function requestedBy(author: ChangeAuthor | undefined, dueAt: string): AnnotationEdits {
  const person = author && authorText(author);
  return { [RUN_REQUESTED_BY_ANNOTATION]: person === undefined ? null : `${dueAt} ${person}` };
}

/**
 * Returns who starts the task that a schedule has claimed. The annotation counts only for the request of its own time,
 * because kubectl and older programs leave it in place when they make another.
 */
export function scheduledStarter({ metadata, status }: TaskSchedule): string {
  const prefix = `${status?.claim?.dueAt} `;
  const request = metadata.annotations?.[RUN_REQUESTED_BY_ANNOTATION];
  return status?.claim?.manual && request?.startsWith(prefix)
    ? request.slice(prefix.length)
    : `schedule ${metadata.name}`;
}

/** Wraps a store so that each task that it creates names `author`, even if a copied manifest names somebody else. */
export function startingAs(author: ChangeAuthor | undefined, store: ResourceStore): ResourceStore {
  const starter = author && authorText(author);
  if (starter === undefined) return store;
  return {
    ...store,
    create(kind, input, ...rest) {
      const annotations = { ...input.annotations, [STARTED_BY_ANNOTATION]: starter };
      return store.create(kind, kind === "TaskRun" ? { ...input, annotations } : input, ...rest);
    },
  };
}
