#include "programs/common/kubernetes.h"

#include "unit.h"

TEST(kubernetes, names_resources_by_their_keys)
{
    static const struct {
        const char *key;
        const char *prefix;
        const char *name;
    } cases[] = {
        {"/registry/pods/default/web-1", "/registry/pods/", "pods"},
        {"/registry/minions/node-1", "/registry/minions/", "nodes"},
        {"/registry/services/specs/default/web", "/registry/services/specs/", "services"},
        {"/registry/services/endpoints/default/web", "/registry/services/endpoints/", "endpoints"},
        {"/registry/cert-manager.io/certificates/default/web",
         "/registry/cert-manager.io/certificates/", "certificates.cert-manager.io"},
        {"/registry/services/", "", ""},
        {"/registry/health", "", ""},
        {"/registry/cert-manager.io/certificates", "", ""},
        {"/registry//x", "", ""},
        {"/registry/", "", ""},
        {"/registry", "", ""},
        {"pods/default/web-1", "", ""},
    };
    struct buf name = {0};
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        struct slice prefix = kubernetes_prefix(slice_str(cases[i].key));
        assert_true(slice_eq_str(prefix, cases[i].prefix));
        buf_reset(&name);
        if (prefix.len > 0) {
            kubernetes_name(prefix, &name);
        }
        assert_true(slice_eq_str(buf_slice(&name), cases[i].name));
    }
    buf_fini(&name);
}
