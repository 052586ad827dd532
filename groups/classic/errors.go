package classic

import "errors"

// errPendingStatic rejects a static member that joins with a member ID issued to a pending dynamic member. As in Kafka,
// the client receives UNKNOWN_SERVER_ERROR.
var errPendingStatic = errors.New("groups: a static member joins with a pending id")
