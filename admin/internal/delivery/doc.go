// Package delivery is the producer and the consumer behind the command line, the built-in Kafka tools, the admin API and the REST proxy.
// It holds the contract of docs/delivery.md, so that those interfaces only translate. It speaks only the Kafka protocol, and never
// decides that a record was processed: only its caller does, with Confirm or Commit.
//
// kgo supplies connections, group membership, partitioners, codecs and the decoding of batches. Its own buffers of records are not used,
// because they cannot keep the contract. Its producer fails all records of a partition for one that the broker rejects, and does not
// report whether a failed record was sent. Its consumer keeps positions that a seek may not reach, and moves them without notice.
//
// For the consumer, read consumer.go and then partition.go, which has the life cycle of a position. topics.go follows the metadata,
// positions.go finds where to read, fetch.go and fetch_session.go read, group.go hands partitions over, and commit.go stores offsets.
// decode.go and aborted.go turn batches into records. cursor.go, resume.go and lineage.go let a member continue in another process.
//
// For the producer, read producer.go and then producer_partition.go, which has the rules for retries. producer_topic.go routes,
// producer_request.go sends, producer_quota.go waits out throttle times, and batch.go encodes.
package delivery
