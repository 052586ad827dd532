// Java accepts certificates with negative serial numbers, which some private CAs issue.
//go:debug x509negativeserial=1

// Command streambus is the server and its command line in one binary: it binds flags to package node (serve), to
// packages operations and cli (topic, partition, group, config, produce, consume, ...), to package bench and to package log (verify).
//
// It has no logic of its own: every command parses its flags, calls one function and turns the error into an exit code (0 clean,
// 1 failed, 2 usage). Read root.go first, then serve.go.
//
// Subpackages:
//   - internal/container translates the variables, files and volumes of Kafka's container images into properties.
//   - internal/kube makes the Kubernetes API requests of the Helm chart's hooks.
//   - internal/running identifies the server processes that kafka-server-stop may signal.
//   - internal/schemacli implements the schema commands.
package main

import (
	"os"
	"runtime"

	"github.com/streambus/streambus/internal/system/wakeful"
)

// main begins on the process's first thread. Only that one has the signal that a parent may have asked for at its own death, and a relaunch keeps
// only the thread that calls it.
func init() { runtime.LockOSThread() }

func main() {
	tool, isTool := kafkaToolNamed(os.Args[0])        // a link with the name of one of Kafka's tools
	resolved, _, _ := resolveClass(tool, os.Args[1:]) // runKafkaTool reports an error
	if resolved == serverStartTool || !isTool && runsLong(os.Args[1:]) {
		wakeful.Relaunch()
	}
	runtime.UnlockOSThread()
	if isTool {
		os.Exit(runKafkaTool(tool, os.Args[1:], stdio{os.Stdin, os.Stdout, os.Stderr}))
	}
	os.Exit(run(os.Args[1:], stdio{os.Stdin, os.Stdout, os.Stderr}))
}

// runsLong reports whether args start a server or a measurement. For these it is worth the restart that wakeful.Relaunch makes.
func runsLong(args []string) bool {
	c, _, err := newRoot(&app{}).Find(args)
	for ; err == nil && c != nil; c = c.Parent() {
		if c.Name() == "serve" || c.Name() == "entrypoint" || c.Name() == "bench" || c.Name() == serverStartTool {
			return true
		}
	}
	return false
}
