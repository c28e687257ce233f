/* How a command that upstream lacks reports what it has done. Scripts read exit statuses, not warnings:
 *
 *   0            All requested work was done, from complete data, or --accept-partial has accepted what was left out.
 *   CTL_PARTIAL  The output or the change is incomplete.
 *   CTL_DRIFT    A dry run with --exit-code is complete, and has found changes.
 *   others       The command has failed, and has changed nothing.
 *
 * A command reports facts, and outcome_end(), through which every command ends, derives the status from them. One that
 * writes makes these calls:
 *
 *     outcome_omit(ctl, "%s is compacted", key);       while it plans
 *     code = outcome_approve(ctl, deletes);            not in a dry run
 *     outcome_begin_changes(ctl);                      once a write has been applied, or may have been
 *     outcome_count(ctl, "created", created);          for -w json
 *
 * With -w json, the command ends with one line such as
 *
 *     {"outcome":"partial","created":2,"omissions":["..."],"notes":["..."],"error":"...","accept":"etcdctl ..."}
 *
 * "outcome" is "complete", "partial" or "failed". That line is left out after other JSON on standard output, unless the
 * command has added fields or has called outcome_follow_lines().
 *
 * Threads: loop thread only. */
#ifndef CTL_OUTCOME_H
#define CTL_OUTCOME_H

#include "base/text/json_writer.h"
#include "programs/common/ctl.h"

#define OUTCOME_ACCEPT_FLAG                                                                        \
    {"accept-partial",                                                                             \
     0,                                                                                            \
     PFLAG_BOOL,                                                                                   \
     "false",                                                                                      \
     "do what is possible, and exit with 0 despite the omissions that are reported",               \
     NULL}

#define OUTCOME_MAX_DELETES_FLAG                                                                   \
    {"max-deletes",                                                                                \
     0,                                                                                            \
     PFLAG_UINT64,                                                                                 \
     "0",                                                                                          \
     "change nothing if more keys would be deleted; without this flag, deletions need a "          \
     "confirmation on a terminal",                                                                 \
     NULL}

/* Prints a note, which does not make the result wrong or incomplete. The text must be a sentence that is safe to
 * print. */
__attribute__((format(printf, 2, 3))) void outcome_note(struct ctl *ctl, const char *format, ...);
/* Prints what the result lacks, or why it may be wrong. The command can no longer succeed without --accept-partial. */
__attribute__((format(printf, 2, 3))) void outcome_omit(struct ctl *ctl, const char *format, ...);
/* Points to outcome_note() or outcome_omit(). */
typedef __attribute__((format(printf, 2, 3))) void (*outcome_fn)(struct ctl *ctl,
                                                                 const char *format, ...);
/* Has the effect of --accept-partial, for a command whose result turns out not to depend on the omissions. */
void outcome_accept_omissions(struct ctl *ctl);

/* Decides whether a plan that deletes `deletes` keys in bulk may be applied. It refuses unaccepted omissions,
 * and deletions beyond --max-deletes or the user's confirmation. Returns CTL_OK, or the code of a printed error. */
int outcome_approve(struct ctl *ctl, uint64_t deletes);
/* Checks a dry run: only a --max-deletes that was given can refuse it. */
int outcome_approve_dry_run(struct ctl *ctl, uint64_t deletes);
/* Returns the code of a dry run, given the number of its changes. The command has the flag --exit-code. */
int outcome_of_dry_run(const struct ctl *ctl, uint64_t changes);
/* Makes the messages of both approvals count something other than a "key". */
void outcome_name_deletions(struct ctl *ctl, const char *noun);
/* From now on, a failure means a partial result. */
void outcome_begin_changes(struct ctl *ctl);

/* Returns true with -w json. The command then prints no plain text on standard output. */
bool outcome_is_json(const struct ctl *ctl);
/* Adds a field to the JSON outcome. */
void outcome_count(struct ctl *ctl, const char *name, uint64_t count);
/* Returns the writer to which a command adds fields of the JSON outcome. */
struct json_writer *outcome_json(struct ctl *ctl);
/* Adds the field `changes`, an array of the items that a writer of json_continue_array() has collected. */
void outcome_list_changes(struct ctl *ctl, struct slice items);
/* Declares that the output has one JSON object per line, so that any outcome but "complete" follows as another one. */
void outcome_follow_lines(struct ctl *ctl);
/* Declares that the output is plain text, whose control characters are escaped. With -w json, its lines go into
 * the field "report" instead. */
void outcome_report_prose(struct ctl *ctl);

/* The remaining functions are for ctl.c. */
struct outcome *outcome_new(void);
void outcome_free(struct outcome **outcome);
void outcome_on_output(struct ctl *ctl); /* may move ctl->out into the report */
void outcome_on_error(struct ctl *ctl, struct slice message);
/* Returns the exit status, given the command's own. Upstream's commands keep theirs, unless they have an omission. */
int outcome_end(struct ctl *ctl, int code);

#endif
