// Package classic implements classic groups: members, generations, rebalances, and the group metadata record in
// __consumer_offsets, in Kafka's format. A Group reports its decisions to a machine.Step. It is pure, and does not
// handle committed offsets. Package groups routes requests and timers to it.
//
// It matches Kafka 4.4.0 request by request, with these exceptions:
//
//   - A rejected JoinGroup leaves no empty group.
//   - A tied protocol vote goes to the protocol that was voted for first. Kafka uses hash map order.
//   - A request superseded by the same member's next one gets REBALANCE_IN_PROGRESS.
//   - Rejecting a member of an oversized group lets the rebalance continue immediately.
//   - An empty group that has just issued a member ID does not expire.
//   - A returning static member causes a rebalance if it subscribes to other topics, or was handing over partitions.
//
// Read inputs.go for requests and responses, group.go for the state, then rebalance.go, which explains the state
// machine.
package classic
