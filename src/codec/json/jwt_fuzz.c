/* Any token: it is refused, or it was signed by the key. The input is also signed as claims, and
 * read back when it is a JSON object. */
#include "codec/json/jwt.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct jwt_key *key = NULL;
    const struct json *claims = NULL;
    struct json *plain = NULL;
    struct buf token = {0};
    struct arena arena;
    arena_init(&arena);
    ASSERT(jwt_key_new("HS256", SLICE("secret"), SLICE_EMPTY, &key, NULL) == ERR_OK);
    enum err err = jwt_verify(key, slice_of(data, size), 0, &arena, &claims, NULL);
    ASSERT((err == ERR_OK) == (claims != NULL));
    ASSERT(jwt_sign(key, slice_of(data, size), &token) == ERR_OK);
    bool is_object = json_parse(&arena, slice_of(data, size), &plain, NULL) == ERR_OK &&
                     plain->kind == JSON_OBJECT;
    err = jwt_verify(key, buf_slice(&token), 0, &arena, &claims, NULL);
    ASSERT(is_object || err != ERR_OK);
    buf_fini(&token);
    arena_fini(&arena);
    jwt_key_free(&key);
    return 0;
}
