// Package bench is the load driver of `streambus bench`. It writes and reads as fast as a Kafka-compatible broker allows, or at a fixed
// rate. It measures records per second, percentiles of latency and, for brokers on the same machine, CPU time and memory.
//
// The driver must need little CPU compared with the broker. So Produce and Consume use sockets directly: a batch is encoded once and sent
// many times with only the correlation id changed, and fetched records are counted by the headers of their batches. Groups does the same
// for members of consumer groups and for commits. EndToEnd uses a real client (kgo), because it measures what an application sees. Pairs
// runs a load on two brokers in turn and compares them. The package imports no server package, prints nothing, and starts no broker;
// test/bench/compare does that.
//
// Read options.go and result.go first, then produce.go. wire.go has the connection. groups.go and pairs.go are the first files of their
// families.
package bench
