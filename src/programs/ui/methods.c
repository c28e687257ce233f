#include "programs/ui/methods.h"

#include "codec/proto/pb.h"
#include "net/json_gateway/gateway.h"

#include "rpc.pb-c.h"

const struct method *ui_method_at(struct slice path)
{
    for (enum method_id id = METHOD_FIRST; id < METHOD_COUNT; id++) {
        if (gateway_is_at(&method_get(id)->spec, path)) {
            return method_get(id);
        }
    }
    return NULL;
}

static bool txn_reads(const Etcdserverpb__TxnRequest *txn);

/* The decoder's limit for nested messages bounds the recursion. */
static bool operations_read(Etcdserverpb__RequestOp *const *operations, size_t count)
{
    for (size_t i = 0; i < count; i++) {
        const Etcdserverpb__RequestOp *operation = operations[i];
        bool is_read = operation->request_case == ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_RANGE ||
                       (operation->request_case == ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_TXN &&
                        txn_reads(operation->request_txn));
        if (!is_read) {
            return false;
        }
    }
    return true;
}

static bool txn_reads(const Etcdserverpb__TxnRequest *txn)
{
    return operations_read(txn->success, txn->n_success) &&
           operations_read(txn->failure, txn->n_failure);
}

bool ui_message_reads(const struct method *method, struct slice message)
{
    struct arena arena;
    void *decoded = NULL;
    bool is_read = false;
    ASSERT(method->id == METHOD_TXN || method->id == METHOD_ALARM);
    arena_init(&arena);
    if (pb_decode(&arena, method->spec.request, message, &decoded, NULL) == ERR_OK) {
        is_read = method->id == METHOD_TXN
                      ? txn_reads(decoded)
                      : ((const Etcdserverpb__AlarmRequest *)decoded)->action ==
                            ETCDSERVERPB__ALARM_REQUEST__ALARM_ACTION__GET;
    }
    arena_fini(&arena);
    return is_read;
}
