// Package kafkatools implements the command lines of Apache Kafka's own tools, such as kafka-topics.sh, so that scripts work that call them.
// Flags, output and exit codes are those of Kafka 4.4, also where they are odd: kafka-topics --help ends with 1. A tool calls package operations
// where that has the operation, and otherwise sends its own requests with kmsg or kadm. Both use only the Kafka protocol, so the tools work on
// Apache Kafka too. An unsupported flag is rejected with an explanation; no flag that would change the result is ignored.
//
// The package never ends the process. Package cmd/streambus calls Run, under the name of the tool: streambus kafka-topics ..., or a link
// called kafka-topics.sh that leads to the binary.
//
// Read tool.go first, then topics.go. Each tool has a file; options.go reads its flags as the library jopt-simple does, settings.go reads
// client properties and reports the unused ones. The tests of cmd/streambus compare the tools with the recorded output of Kafka's own.
package kafkatools
