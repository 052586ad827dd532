// Package cli implements the commands of streambus that work on a running cluster: topics, records, groups, configurations and
// partitions, and the output of their results. Each command is one function. It takes a context, a Target and an options struct
// and returns data or an error, so tests call it without a command line.
//
// It speaks only the Kafka protocol (through kgo and kadm), so commands work on Apache Kafka too if it has the feature. It never
// imports a server package, never parses flags and never ends the process: cmd/streambus binds flags to it and turns
// errors into exit codes.
//
// Read client.go first: how a command connects to a cluster. Then produce.go and consume.go, which translate
// for admin/internal/delivery, or one of the families:
//   - group_*, config_*, topic_*, partition_*, cluster_*, txn_*, acl_*, user, token, quota: one file for each command. group_reset_to.go
//     has the rules of Kafka's reset-offsets, group_csv.go reads offsets files, partition_selection.go finds the partitions that a command
//     line names.
//   - waiting.go counts the records that a delay or a backoff holds back, and waiting_page.go lists them. record_scan.go reads chosen offsets.
//   - output.go writes tables, JSON and YAML, escape.go keeps control characters out of them. format.go is the language of
//     consume's --format. progress.go reports the progress of long tasks.
//   - errors.go writes errors. diagnosis.go adds their causes, from the connections that diagnosis_log.go has watched.
//   - text_input.go reads text files of any editor. security.go does TLS and SASL. profile.go stores addresses and credentials.
//
// Package admin/cli/kafkatools has the command lines of Kafka's tools, admin/cli/doctor diagnoses connection problems, and admin/cli/debug sends any request.
package cli
