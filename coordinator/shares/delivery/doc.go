// Package delivery is the state of one share partition as a pure state machine (KIP-932; Kafka: SharePartition):
// acquisition locks and delivery states. Package leader drives it and reads the log, and package persister stores its
// state.
//
// Records between the start and end offsets are in flight. Earlier ones are complete, and later ones were never
// acquired. In-flight records are kept as spans of equal state, so the cost depends on the number of spans, not of
// records. Each record is in one of these states (Kafka: RecordState):
//
//	From       To            When
//	Available  Acquired      Take locks it for a member, and increments its delivery count
//	Available  Archived      Take finds a control batch, an aborted transaction, a gap in the log or a malformed batch
//	Available  Archiving     Take finds a malformed batch, and the group has a dead-letter queue
//	Acquired   Acquired      the member renews the lock
//	Acquired   Acknowledged  the member accepts it
//	Acquired   Available     the member releases it, its session ends, or the lock expires
//	Acquired   Archived      the member rejects it or reports a gap, or it is released at the delivery limit
//	Acquired   Archiving     it is rejected or reaches the delivery limit, and the group has a dead-letter queue
//	Archiving  Archived      its dead-letter record was written or dropped
//
// Acknowledged and Archived are terminal, and the start offset advances past them. The distance from start to end is
// limited by MaxInFlight, so a single unacknowledged record eventually stops new acquisitions. The lock timeout and the
// delivery limit ensure that it cannot do so forever. A redelivery backoff has other limits: see backoff.go.
//
// An acknowledgement takes effect only once it is persisted. If it took effect first, a member could be sent a success
// for a record that the next leader delivers again. So the span gets its new state together with the number of the
// pending write. Until that write succeeds, the span can be neither acquired nor acknowledged, and the start offset
// does not pass it. If the write fails, the span reverts to Acquired by the same member. One write is in flight at a
// time, and later changes are batched into the next. An expired lock is different: no member waits for the result, so
// it takes effect immediately.
//
// For example, with a start offset of 100:
//
//	A acquires 100-104, and B 105-109   all are Acquired, with delivery count 1
//	B accepts 105-109                   write 1 stores them as Acknowledged; the start stays 100
//	A accepts 100-102                   write 2 stores the start 103, and needs no batch
//	A's lock expires                    103-104 are Available; write 3 stores their delivery count
//	B acquires and accepts 103-104      delivery count 2; write 4 stores the start 110
//
// Kafka never persists Acquired, which keeps writes off the fetch path. After a failover, acquired records are therefore
// Available again with their last persisted delivery count, and delivery is at least once. With a redelivery backoff,
// acquisitions are written too: see storeAcquisition. A group that is ordered by key stores its locks: see locks.go.
//
// Read delivery.go for the state, then take.go for acquisition, acknowledge.go, and store.go for persistence and dead
// letters. backoff.go and waiting.go add the redelivery backoff, and keys.go, key_index.go and locks.go the order by key.
package delivery
