// Package operations implements the operations on a running cluster that the commands, the admin API and the console share: on topics,
// records, groups, configurations, partitions and the cluster itself. Each operation is one function. It takes a context, a Target and an
// options struct, and returns data or an error.
//
// It speaks only the Kafka protocol (through kgo and kadm), so operations work on Apache Kafka too if it has the feature. It never imports
// a server package, and knows no terminal: package admin/cli prints the results. The json tags of a result name its fields in the output of
// commands and in the admin API; a field with the tag "-" only tells a table what to show.
//
// Read client.go first: how an operation connects to a cluster. Then produce.go and consume.go, which translate for
// admin/internal/delivery, or one of the families:
//   - group_*, config_*, topic_*, partition_*, cluster_*, txn_*, acl_*, user, token, quota: one file for each operation. group_reset_to.go
//     has the rules of Kafka's reset-offsets, group_csv.go reads and writes offsets files, partition_selection.go finds the partitions
//     that a caller names.
//   - waiting.go counts the records that a delay or a backoff holds back, and waiting_page.go lists them. record_scan.go reads chosen offsets.
//   - errors.go writes errors, and escape.go keeps control characters out of them and out of JSON. diagnosis.go adds their causes, from the
//     connections that diagnosis_log.go has watched.
//   - text_input.go reads text files of any editor. security.go does TLS and SASL.
//
// Package admin/operations/doctor diagnoses connection problems.
package operations
