// Package api encodes the admin API's messages as JSON and exposes the documentation in their .proto files. It handles no requests: admin/rpc
// implements the services, and admin/rest maps them to URLs. `make proto` runs the command in generate/, which writes the Go code in
// streambus/v1.
//
// Read write_json.go first, which lists the differences from protobuf's JSON mapping, then read_json.go.
package api

import (
	_ "embed"
	"strings"
	"sync"
	"time"

	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/known/timestamppb"
)

// Timestamp converts a time to its Protobuf message.
func Timestamp(at time.Time) *timestamppb.Timestamp { return timestamppb.New(at) }

// fields.txt has a line for each field and method: its name, its immutable signature, and after a tab its comment.
//
//go:embed fields.txt
var fields string

var comments = sync.OnceValue(func() map[string]string {
	all := map[string]string{}
	for line := range strings.Lines(fields) {
		head, comment, _ := strings.Cut(strings.TrimSuffix(line, "\n"), "\t")
		name, _, _ := strings.Cut(head, " ")
		all[name] = comment
	}
	return all
})

// Comment returns the comment of a field or method in the .proto files, or "" if it has none.
func Comment(d protoreflect.Descriptor) string { return comments()[string(d.FullName())] }
