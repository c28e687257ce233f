#include "programs/decode/metadata.h"

#include "programs/decode/tree.h"

static void visit_text(enum metadata_field field, struct slice text, metadata_fn *visit, void *ctx)
{
    if (text.len > 0) {
        visit(ctx, field, text);
    }
}

bool metadata_read_cbor(struct slice value, metadata_fn *visit, void *ctx)
{
    struct tree tree = {0};
    if (!slice_starts(value, CBOR_MAGIC)) {
        return false;
    }
    arena_init(&tree.arena);
    const struct node *root = tree_from_cbor(&tree, value, 0);
    const struct node *metadata = tree.is_over_limit ? NULL : tree_get(root, "metadata");
    bool is_object =
        metadata != NULL && metadata->type == NODE_MAP && tree_get_string(root, "kind").len > 0;
    if (is_object) {
        const struct node *owners = tree_get(metadata, "ownerReferences");
        visit_text(METADATA_FIELD_UID, tree_get_string(metadata, "uid"), visit, ctx);
        visit_text(METADATA_FIELD_DELETION_TIMESTAMP,
                   tree_get_string(metadata, "deletionTimestamp"), visit, ctx);
        for (const struct node *owner = owners == NULL ? NULL : owners->first; owner != NULL;
             owner = owner->next) {
            visit_text(METADATA_FIELD_OWNER_UID, tree_get_string(owner, "uid"), visit, ctx);
        }
    }
    arena_fini(&tree.arena);
    return is_object;
}
