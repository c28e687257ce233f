/* Hints that explain to a user at a terminal why a command waits or has failed, and what to do (client/cause.h).
 *
 * The hints follow the command's own output, and only if it fails. If standard error is not a terminal, ctl->hints is
 * NULL, and these functions do nothing.
 *
 * Threads: loop thread only. */
#ifndef CTL_OUTPUT_HINTS_H
#define CTL_OUTPUT_HINTS_H

#include "programs/common/ctl.h"

/* Sets ctl->hints, and the observer in ctl->options. */
void hints_open(struct ctl *ctl);
/* Prints the hints unless the exit code is CTL_OK, and frees them. No client may be left. */
void hints_close(struct ctl *ctl, int code);

/* Notes a missing login or a rejection among the errors that the command prints. Many commands ignore some errors, and a watch
 * gets its error in a response, so the client cannot know which of them matter. */
void hints_note_errors(struct ctl *ctl, const char *text);
/* Records why a client that has no observer cannot reach any member. */
void hints_note_client(struct ctl *ctl, const struct client *client);

#endif
