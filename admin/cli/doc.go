// Package cli has what the commands of streambus need for a terminal: it prints the results of package admin/operations, reads records from
// standard input, and keeps the user's profiles, logins and certificates. Only cmd imports it.
//
// It never imports a server package, never parses flags and never ends the process: cmd/streambus binds flags to it and to the operations,
// and turns errors into exit codes.
//
// Read output.go first: it writes tables, JSON and YAML. Then:
//   - *_table.go have a function for each result, which prints it as text. units.go formats sizes and durations for them.
//   - consume_print.go prints records, in the language of format.go or as in record_json.go. produce_input.go reads them.
//   - progress.go reports the progress of long tasks.
//   - profile.go stores addresses and credentials, login.go logs in at an identity provider, and cert.go creates certificates.
//
// Package admin/cli/kafkatools has the command lines of Kafka's tools, and admin/cli/debug sends any request.
package cli
