/* Shared by stage.c and stage_peers.c. */
#ifndef SIM_SCRIPTED_STAGE_PRIV_H
#define SIM_SCRIPTED_STAGE_PRIV_H

#include "stage.h"

#define STAGE_PEER_URL "http://10.0.1.%u:2380"

/* Lets the peers respond to the member's messages. Returns false if there were none. */
bool stage__respond(void);

#endif
