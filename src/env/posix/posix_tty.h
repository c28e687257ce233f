/* Standard input, as bytes and as a terminal that is asked for a password. */
#ifndef ENV_POSIX_TTY_H
#define ENV_POSIX_TTY_H

#include "base/bytes.h"

/* Up to `len` bytes of standard input, as many as there are; 0 at its end. Blocks. */
size_t posix_tty_read(void *data, size_t len);
/* Returns true if standard input is no terminal, and has data or ends within `timeout_ms`. */
bool posix_tty_has_piped_input(int timeout_ms);

/* Opens a file or a pipe for sequential reading. A NULL path means standard input. */
FALLIBLE posix_tty_open_input(const char *path, int *handle_out, struct errbuf *why);
/* Blocks until it has read up to `len` bytes. *count_out is 0 only at the end of the input. */
FALLIBLE posix_tty_read_input(int handle, void *data, size_t len, size_t *count_out,
                              struct errbuf *why);
void posix_tty_close_input(int handle);

/* Prints a question on standard error and appends the line that the user types, which is empty if
 * it cannot be read. The answer comes from the controlling terminal if only standard input is
 * redirected. Returns false, without printing, if there is no terminal to ask on. */
bool posix_tty_ask(const char *question, struct buf *answer);

/* One line of standard input, without its newline, typed without echo where that is a terminal.
 * The line passes through password_line(), and a byte order mark is reported on standard error.
 * ERR_IO when standard input cannot be read. */
FALLIBLE posix_tty_read_password(struct buf *out, struct errbuf *why);

/* true: keys of standard input are read one by one as they are typed, and not shown. Ctrl-C still sends
 * its signal, Ctrl-Z does not. false: as it was before. Returns false if it is no terminal. */
bool posix_tty_take_keys(bool is_on);

/* Lines of the terminal that standard output is; 0: it is none. */
size_t posix_tty_rows(void);

/* Whether a person may be watching standard error. */
bool posix_tty_is_watched(void);

/* Whether a standard stream was a terminal that has hung up. */
bool posix_tty_is_gone(void);

#endif
