/* Shared by txn_exec*.c and prefetch.c. */
#ifndef MACHINE_TXN_EXEC_PRIV_H
#define MACHINE_TXN_EXEC_PRIV_H

#include "base/budget.h"
#include "machine/apply_priv.h"
#include "machine/txn_exec.h"

/* A Range of more rows is left open instead of copied. */
#define TXN_EXEC_COPY_ROWS_MAX 64

/* txn_exec_compare.c: the compares of `txn`, from exec->compare on. False: the budget is used
 * up. */
bool txn_exec__compare(struct txn_exec *exec, const Etcdserverpb__TxnRequest *txn, uint64_t *budget,
                       bool *holds_out);
/* Evaluates a compare in the current state from the key index alone, if possible. */
enum compare_guess txn_exec__guess(struct mvcc *mvcc, const Etcdserverpb__Compare *compare);
bool txn_exec__needs_row(const Etcdserverpb__Compare *compare);
/* txn_exec_reply.c: the stages TXN_EXEC_MEASURE and TXN_EXEC_LAY_OUT. */
bool txn_exec__measure(struct txn_exec *exec, uint64_t *budget);
bool txn_exec__lay_out(struct txn_exec *exec, uint64_t *budget);

#endif
