#include "server/background_task.h"

#include "server/server_priv.h"

struct background_memory {
    struct background_memory *older;
    void *state;
    struct arena *arena; /* The arena is embedded in an older state, so it is freed first. */
};

void *background_adopt(struct server *server, void *state)
{
    struct background_memory *memory = NEW(struct background_memory);
    *memory = (struct background_memory){.older = server->background_memory, .state = state};
    server->background_memory = memory;
    return state;
}

void background_arena_init(struct server *server, struct arena *arena)
{
    arena_init(arena);
    background_adopt(server, NULL);
    server->background_memory->arena = arena;
}

void background_free_all(struct server *server)
{
    while (server->background_memory != NULL) {
        struct background_memory *memory = server->background_memory;
        server->background_memory = memory->older;
        if (memory->arena != NULL) {
            arena_fini(memory->arena);
        }
        mem_free(memory->state);
        mem_free(memory);
    }
}
