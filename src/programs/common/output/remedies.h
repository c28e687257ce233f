/* Suggests the next step after a server has rejected a request. client/conn_error.h explains connection failures. */
#ifndef CTL_OUTPUT_REMEDIES_H
#define CTL_OUTPUT_REMEDIES_H

/* Returns a static "cause; next step" if the text contains an error that it knows, and otherwise NULL. */
const char *remedy_of(const char *text);

#endif
