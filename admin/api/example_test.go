package api_test

import (
	"context"
	"fmt"
	"net/http"
	"os"
	"strings"
	"testing"

	"connectrpc.com/connect/v2"
	"connectrpc.com/connect/v2/connecthttp"

	streambusv1 "github.com/streambus/streambus/admin/api/streambus/v1"
)

// docs/api.md quotes two lines of this function.
func listTopics(ctx context.Context) error {
	client := connect.NewClient(connecthttp.NewTransport(http.DefaultClient, "http://localhost:8080"))
	topics, err := streambusv1.NewTopicServiceClient(client).ListTopics(ctx, &streambusv1.ListTopicsRequest{Filter: "ord"})
	fmt.Println(topics)
	return err
}

func TestTheManualsGoCodeCompiles(t *testing.T) {
	_ = listTopics
	page, err := os.ReadFile("../../docs/api.md")
	if err != nil {
		t.Fatal(err)
	}
	_, rest, _ := strings.Cut(string(page), "```go\n")
	code, _, ok := strings.Cut(rest, "```")
	own, err := os.ReadFile("example_test.go")
	if err != nil || !ok {
		t.Fatal(err, ok)
	}
	for line := range strings.Lines(code) {
		if !strings.Contains(string(own), line) {
			t.Errorf("%s is in the manual and not here", line)
		}
	}
}
