package quorum

import (
	"reflect"

	"github.com/hashicorp/raft"
)

// awaitFuture is like f.Error, but returns raft.ErrRaftShutdown once closing is closed.
//
// Raft never completes the futures that are in its buffered channels at shutdown, so a goroutine that waits for one
// would keep the whole node in the memory of a program that embeds it. Futures have an exported ShutdownCh field for
// this, but Raft sets it only for snapshot restores, and their types are unexported. Futures without the field are
// already complete.
func awaitFuture(f raft.Future, closing chan struct{}) error {
	if field := reflect.Indirect(reflect.ValueOf(f)).FieldByName("ShutdownCh"); field.CanSet() {
		field.Set(reflect.ValueOf(closing))
	}
	return f.Error()
}
