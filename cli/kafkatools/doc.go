// Package kafkatools implements the command lines of Apache Kafka's own tools, such as kafka-topics.sh, so that scripts work that call them.
// Flags, output and exit codes are those of Kafka 4.4, also where they are odd: kafka-topics --help ends with 1. What a tool does is done by
// the functions of package cli, over the Kafka protocol alone, so it works on Apache Kafka too. A flag that can't be served is refused with
// a sentence; none is ignored that would change the result.
//
// The package never ends the process. Package cmd/streambus calls Run, under the name of the tool: streambus kafka-topics ..., or a link
// called kafka-topics.sh that leads to the binary.
//
// Read tool.go first, then topics.go. Each tool has a file; options.go reads its flags as the library jopt-simple does, settings.go reads
// client properties and reports the unused ones. The tests of cmd/streambus hold the tools against what Kafka's own ones have answered.
package kafkatools
