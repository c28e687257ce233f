#include "server/background_task.h"

#include "server/server_priv.h"

/* One allocation to free with the server: a task's state, or an arena. They form a stack, which is freed newest
 * first. */
struct background_memory {
    struct background_memory *older;
    void *state;
    struct arena *arena; /* embedded in an older node's state, which is still allocated */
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
