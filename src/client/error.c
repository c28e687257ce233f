#include "client/client.h"

#define STATUS_PREFIX "rpc error: code = "

bool client_error_is_etcd(const char *message)
{
    return status_known_code(message) != GRPC_OK;
}

bool client_error_is_throttle(const char *message)
{
    const char *rate = strstr(message, "-per-second=");
    const char *equals = strchr(message, '='); /* A later one would be part of a user's name. */
    return slice_starts(slice_str(message), slice_str(status_text(STATUS_LIMIT_EXCEEDED))) &&
           rate != NULL && rate < equals && equals[1] != '0';
}

uint32_t client_error_status(const char *text)
{
    if (status_known_code(text) != GRPC_OK) {
        return status_known_code(text);
    }
    const char *name = strstr(text, STATUS_PREFIX);
    if (name == NULL) {
        return GRPC_UNKNOWN;
    }
    name += strlen(STATUS_PREFIX);
    for (uint32_t status = GRPC_CANCELED; status <= GRPC_UNAUTHENTICATED; status++) {
        if (slice_starts(slice_str(name), slice_str(grpc_status_name(status)))) {
            return status;
        }
    }
    return GRPC_UNKNOWN;
}

void client_error_format(uint32_t status, const char *message, struct buf *out)
{
    buf_printf(out, STATUS_PREFIX "%s desc = ", grpc_status_name(status));
    buf_append_str(out, message);
}

enum grpc_status client_result_code(const struct client_result *result)
{
    uint32_t code =
        result->status == GRPC_UNKNOWN ? client_error_status(result->message) : result->status;
    return code < GRPC_STATUS_COUNT ? (enum grpc_status)code : GRPC_UNKNOWN;
}

/* RESOURCE_EXHAUSTED alone is no proof: upstream applies the write that fills its database. */
bool client_result_is_rejection(const struct client_result *result)
{
    enum grpc_status code = client_result_code(result);
    return code == GRPC_INVALID_ARGUMENT || code == GRPC_PERMISSION_DENIED ||
           code == GRPC_UNAUTHENTICATED || result->type == STATUS_LEASE_NOT_FOUND ||
           result->type == STATUS_LIMIT_EXCEEDED || result->type == STATUS_QUOTA_EXCEEDED ||
           status_is_grpc_limit(result->type);
}
