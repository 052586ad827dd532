// Command containers starts the image with Go's module: ../README.md.
package main

import (
	"context"
	"fmt"
	"io"
	"log"
	"os"

	"github.com/testcontainers/testcontainers-go/modules/kafka"
)

func main() {
	ctx := context.Background()
	var started []*kafka.KafkaContainer
	for _, mode := range os.Args[3:] {
		container, err := kafka.Run(ctx, os.Args[2])
		if err != nil {
			log.Fatal(err)
		}
		started = append(started, container)
		brokers, err := container.Brokers(ctx)
		if err != nil {
			log.Fatal(err)
		}
		fmt.Println(mode, container.GetContainerID(), brokers[0])
	}
	_, _ = io.ReadAll(os.Stdin)
	for _, container := range started {
		if err := container.Terminate(ctx); err != nil {
			log.Fatal(err)
		}
	}
}
