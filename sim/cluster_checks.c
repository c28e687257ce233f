#include "cluster_checks.h"

#include "check_raft.h"
#include "check_state.h"
#include "unit.h"

#define CLUSTER_IDS_MAX 16
/* Leases and users take long to visit, so they are compared only at multiples of this index. */
#define MEMORY_CHECK_INTERVAL 16

struct checked_cluster {
    uint64_t id;
    struct check_raft *raft;
    struct check_state *state;
};

struct checked_member {
    member_id id;
    unsigned boots;
    unsigned disks;
    raft_index applied;
    struct check_raft_member raft;
};

struct cluster_checks {
    struct verdict verdict;
    struct checked_cluster clusters[CLUSTER_IDS_MAX];
    size_t cluster_count;
    struct checked_member members[CLUSTER_MEMBERS_MAX];
};

static struct checked_cluster *cluster_with_id(struct cluster_checks *checks, uint64_t id)
{
    for (size_t i = 0; i < checks->cluster_count; i++) {
        if (checks->clusters[i].id == id) {
            return &checks->clusters[i];
        }
    }
    ASSERT(checks->cluster_count < CLUSTER_IDS_MAX);
    checks->clusters[checks->cluster_count] =
        (struct checked_cluster){.id = id,
                                 .raft = check_raft_new(&checks->verdict),
                                 .state = check_state_new(&checks->verdict)};
    return &checks->clusters[checks->cluster_count++];
}

static void check_member(struct cluster_checks *checks, struct checked_member *seen,
                         const struct sim_member *member)
{
    struct server *server = embed_server(member->embed);
    struct machine *machine = server->machine;
    const char *name = sim_host_name(member->host);
    struct checked_cluster *own = cluster_with_id(checks, machine->cluster_id);
    if (seen->id != machine->member_id || seen->disks != sim_host_disk_changes(member->host)) {
        *seen = (struct checked_member){.id = machine->member_id,
                                        .disks = sim_host_disk_changes(member->host)};
    }
    if (seen->boots != member->boots) {
        seen->boots = member->boots;
        check_raft_boot(own->raft, name, &seen->raft, node_raft(server->node));
    }
    check_raft_look(own->raft, name, &seen->raft, node_raft(server->node));
    if (seen->applied != machine->applied) {
        seen->applied = machine->applied;
        sim_enter(member->host);
        check_state_look(own->state, name, machine,
                         machine->applied % MEMORY_CHECK_INTERVAL == 0 ? CHECK_STATE_MEMORY
                                                                       : CHECK_STATE_MEMBERSHIP);
        sim_leave(member->host);
    }
}

static void after_turn(struct sim_host *host, void *ctx)
{
    struct cluster *cluster = ctx;
    for (unsigned at = 0; at < cluster->count && cluster->unchecked == NULL; at++) {
        const struct sim_member *member = &cluster->members[at];
        const struct server *server =
            member->host == host && member->embed != NULL ? embed_server(member->embed) : NULL;
        if (server != NULL && !server->is_stopping) {
            check_member(cluster->checks, &cluster->checks->members[at], member);
        }
    }
}

void cluster_checks_open(struct cluster *cluster)
{
    cluster->checks = NEW(struct cluster_checks);
    sim_observe(cluster->sim, after_turn, cluster);
}

void cluster_checks_close(struct cluster *cluster)
{
    struct cluster_checks *checks = cluster->checks;
    const struct verdict verdict = checks->verdict;
    for (size_t i = 0; i < checks->cluster_count; i++) {
        check_raft_free(&checks->clusters[i].raft);
        check_state_free(&checks->clusters[i].state);
    }
    mem_free(checks);
    cluster->checks = NULL;
    if (verdict.is_bad) {
        fail_msg("%s", verdict.text);
    }
}
