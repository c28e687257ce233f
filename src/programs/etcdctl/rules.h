/* Functions that `etcdctl limit` and `etcdctl quota` share: storing, deleting and listing the keys of state/rule.h.
 *
 * Functions return CTL_OK, or the exit code of an error that they have printed. */
#ifndef CTL_COMMAND_RULES_H
#define CTL_COMMAND_RULES_H

#include "programs/etcdctl/commands.h"
#include "state/rule.h"

#include "etcdc.pb-c.h"

/* Each takes a rule with its scope and subject. ctl__rule_set() reads the bounds from the command's flags. */
int ctl__rule_set(const struct command_call *call, struct rule *rule);
int ctl__rule_delete(const struct command_call *call, const struct rule *rule);
int ctl__rule_list(const struct command_call *call, bool lists_quotas);

/* Reads the stored keys of all rules. */
int ctl__rule_read_all(struct ctl *ctl, const Etcdserverpb__RangeResponse **out);
/* Reads the rules that are in effect from the endpoint, or else from the first member that has them. *out is NULL if
 * none has. */
int ctl__rule_read_active(struct ctl *ctl, const Etcdcpb__RulesResponse **out);
/* Reports each member that enforces no rules as an omission. */
int ctl__rule_require_enforcement(struct ctl *ctl);
/* Returns NULL unless a member has reported the rule with this key as active. `rules` may be NULL. */
const Etcdcpb__RuleStatus *ctl__rule_status(const Etcdcpb__RulesResponse *rules, struct slice key);

/* Notes that the user of a limit does not exist. */
void ctl__rule_note_unknown_user(struct ctl *ctl, const struct rule *rule);
/* Returns the bytes for which a rule gets a share of the database, clamped so that sums cannot overflow. */
uint64_t ctl__rule_reserved_bytes(const struct rule *rule);
/* Notes if quotas with this sum of reserved bytes no longer isolate their tenants. */
void ctl__rule_note_overcommitment(struct ctl *ctl, uint64_t sum);

/* For commands that copy keys. Returns true if `key` is a rule, and then prints a note unless *has_noted is set. */
bool ctl__skips_rule(struct ctl *ctl, struct slice key, bool *has_noted);

#endif
