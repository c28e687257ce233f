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

static bool is_read_only_txn(const Etcdserverpb__TxnRequest *txn);

/* Returns true if all operations are reads, also in nested transactions. The decoder's nesting limit bounds the
 * recursion. */
static bool are_read_only(Etcdserverpb__RequestOp *const *operations, size_t count)
{
    for (size_t i = 0; i < count; i++) {
        const Etcdserverpb__RequestOp *operation = operations[i];
        bool is_read = operation->request_case == ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_RANGE ||
                       (operation->request_case == ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_TXN &&
                        is_read_only_txn(operation->request_txn));
        if (!is_read) {
            return false;
        }
    }
    return true;
}

static bool is_read_only_txn(const Etcdserverpb__TxnRequest *txn)
{
    return are_read_only(txn->success, txn->n_success) &&
           are_read_only(txn->failure, txn->n_failure);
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
                      ? is_read_only_txn(decoded)
                      : ((const Etcdserverpb__AlarmRequest *)decoded)->action ==
                            ETCDSERVERPB__ALARM_REQUEST__ALARM_ACTION__GET;
    }
    arena_fini(&arena);
    return is_read;
}
