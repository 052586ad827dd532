// Command registry drives the serializers of confluent-kafka-go. ../README.md has the protocol.
package main

import (
	"encoding/json"
	"log"
	"os"
	"runtime/debug"
)

// request is a value to encode, or data to decode.
type request struct {
	URL, Topic, Format, Type, Schema, Message string
	Descriptor, Data                          []byte
	Value                                     json.RawMessage
}

type result struct {
	Data  []byte `json:"data"`
	Value any    `json:"value"`
	Error string `json:"error"`
}

func main() {
	var requests []*request
	if err := json.NewDecoder(os.Stdin).Decode(&requests); err != nil {
		log.Fatal(err)
	}
	results := make([]result, len(requests))
	for i, r := range requests {
		var err error
		if r.Data == nil {
			results[i].Data, err = confluentEncode(r)
		} else {
			results[i].Value, err = confluentDecode(r)
		}
		if err != nil {
			results[i].Error = err.Error()
		}
	}
	if err := json.NewEncoder(os.Stdout).Encode(map[string]any{"version": versionOf("github.com/confluentinc/confluent-kafka-go/v2"), "results": results}); err != nil {
		log.Fatal(err)
	}
}

func versionOf(module string) string {
	info, _ := debug.ReadBuildInfo()
	for _, m := range info.Deps {
		if m.Path == module {
			return m.Version[1:]
		}
	}
	return ""
}
