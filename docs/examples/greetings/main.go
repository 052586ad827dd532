// Command greetings writes two records to a topic by gRPC, and reads the topic to its end as a member of a group, which commits what it has acknowledged.
// The same is beside it in Python, JavaScript and Java: greetings.py, greetings.js and Greetings.java. README.md says how to run them.
package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log"
	"net/http"
	"os"

	"connectrpc.com/connect/v2"
	"connectrpc.com/connect/v2/connecthttp"

	streambusv1 "github.com/streambus/streambus/admin/api/streambus/v1"
)

func main() {
	address := "localhost:8080"
	if len(os.Args) > 1 {
		address = os.Args[1]
	}
	if err := run(context.Background(), address); err != nil {
		log.Fatal(err)
	}
}

func run(ctx context.Context, address string) error {
	protocols := &http.Protocols{}
	protocols.SetUnencryptedHTTP2(true)
	over := &http.Client{Transport: &http.Transport{Protocols: protocols}}
	records := streambusv1.NewRecordServiceClient(connect.NewClient(connecthttp.NewTransport(over, "http://"+address, connecthttp.WithGRPC())))

	written, err := records.Produce(ctx, &streambusv1.ProduceRequest{Topic: "greetings", Records: []*streambusv1.Record{
		{Key: []byte("go"), Value: []byte("hello from Go")}, {Key: []byte("go"), Value: []byte("goodbye from Go")},
	}})
	if err != nil {
		return err
	}
	for _, r := range written.Records {
		if r.Error != nil {
			return errors.New(r.Error.Message)
		}
		fmt.Printf("written to partition %d at offset %d\n", r.Partition, r.Offset)
	}

	read, err := records.Consume(ctx)
	if err != nil {
		return err
	}
	if err := read.Send(&streambusv1.ConsumeRequest{Group: "go-readers", Topics: []string{"greetings"}, UntilEnd: true, Delivery: "acknowledged"}); err != nil {
		return err
	}
	for {
		response, err := read.Receive()
		if errors.Is(err, io.EOF) {
			return nil
		} else if err != nil {
			return err
		}
		switch {
		case response.Record != nil:
			fmt.Printf("read %s\n", response.Record.Value)
		case response.Skipped != nil:
			log.Print(response.Skipped.Message)
		case response.Cursor != nil: // all earlier records are processed, so they may be committed
			_ = read.Send(&streambusv1.ConsumeRequest{Cursor: *response.Cursor}) // Receive reports why the stream has ended
		}
	}
}
