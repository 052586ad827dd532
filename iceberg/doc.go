// Package iceberg copies topics to Iceberg tables. It only reads the log, and keeps no state of its own: a table stores its offsets.
// Package node runs a Service on each broker. Start with service.go for the interface, and round.go for the algorithm.
//
// Each table has a committer, on the leader of the topic's first online partition. In a round, it sends the table's layout and offsets to
// the brokers of the topic's replicas. Each translates the partitions that it leads into Parquet files, and responds with the files and the
// new offsets. The committer adds both to the table in one commit.
//
// That commit succeeds only if the table still has those offsets and that schema. So a former committer, a repeated task or a lost response
// can only leave orphan files, and neither committers nor leaders need fencing. The log is the only buffer between rounds, so memory depends
// on neither the backlog nor the number of partitions.
//
// Operators act through alter.go, replay.go and take_over.go.
//
// The formats are private: internal/translate converts records to rows, internal/datafile writes Parquet, internal/table commits to tables and
// maintains them, and internal/spec has the types of the table specification. Only tests use internal/parquettest, which reads Parquet, and
// internal/evolutiontest, which generates schema changes.
package iceberg
