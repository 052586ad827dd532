package kafkatools

import (
	"crypto/rand"
	"encoding/base64"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"github.com/streambus/streambus/cli"
	"github.com/streambus/streambus/config"
)

// storageTool is for scripts that format directories before the first start. StreamBus does that by itself, so all that format keeps is the cluster's id.
func storageTool() *tool {
	const byServe = "a new cluster starts at the latest feature levels; create initial users with streambus serve --add-scram"
	return &tool{
		name: "kafka-storage", class: "kafka.tools.StorageTool", short: "generate a cluster id and format log directories",
		example: "random-uuid", about: "The Kafka storage tool: kafka-storage random-uuid, or kafka-storage format -t ID -c FILE.",
		options: []option{
			{name: "cluster-id", value: "id", text: "format: the cluster's id."}, {name: "t", value: "id", text: "Same as the previous option."},
			{name: "config", value: "file", text: "format: the server.properties that names the directories."}, {name: "c", value: "file", text: "Same as the previous option."},
			{name: "ignore-formatted", text: "format: skip directories that are already formatted."}, {name: "g", text: "Same as the previous option."},
			{name: "standalone", text: "format: no effect; the configuration determines the initial voters."}, {name: "s", text: "Same as the previous option."},
			{name: "no-initial-controllers", text: "Same as the previous option."}, {name: "N", text: "Same as the previous option."},
			{name: "initial-controllers", value: "list", text: "Same as the previous option."}, {name: "I", value: "list", text: "Same as the previous option."},
			{name: "add-scram", value: "user", refused: byServe}, {name: "S", value: "user", refused: byServe},
			{name: "feature", value: "name=level", refused: byServe}, {name: "f", value: "name=level", refused: byServe},
			{name: "release-version", value: "version", refused: byServe}, {name: "r", value: "version", refused: byServe},
		},
		run: runStorage,
		fail: func(c *call, err error) int {
			fmt.Fprintln(c.Err, cli.EscapeControl(err.Error()))
			return 1
		},
	}
}

func runStorage(c *call) error {
	switch c.Args[0] {
	case "random-uuid":
		var id [16]byte
		_, _ = rand.Read(id[:]) // it never fails
		id[0] &= 0x7f           // so that its text does not begin with '-', which tools take for an option
		fmt.Fprintln(c.Out, base64.RawURLEncoding.EncodeToString(id[:]))
		return nil
	case "format":
		return c.format()
	}
	return usagef("argument command: invalid choice: '%s' (choose from 'format', 'random-uuid')", c.Args[0])
}

func (c *call) format() error {
	id, err := c.either("t", "cluster-id")
	if err != nil {
		return err
	}
	file, err := c.either("c", "config")
	if err != nil {
		return err
	}
	text, err := os.ReadFile(file)
	if err != nil {
		return err
	}
	cfg, _, err := config.Load(config.Sources{File: string(text), FileName: file, ReadFile: os.ReadFile})
	if err != nil {
		return err
	}
	ignore, left := c.count("g", "ignore-formatted") > 0, 0
	for _, dir := range cfg.List("log.dirs") {
		name := filepath.Join(dir, "meta.properties")
		_, err := os.Stat(name)
		switch {
		case err == nil && ignore:
			left++
			continue
		case err == nil:
			return javaError{"kafka.tools.TerseFailure", "Log directory " + dir + " is already formatted. Use --ignore-formatted to ignore this directory and format the others."}
		case !errors.Is(err, os.ErrNotExist):
			return err
		}
		if err := os.MkdirAll(dir, 0o755); err != nil {
			return err
		}
		meta := fmt.Sprintf("version=1\nnode.id=%d\ncluster.id=%s\n", cfg.Int("node.id"), id)
		if err := os.WriteFile(name, []byte(meta), 0o644); err != nil {
			return err
		}
		fmt.Fprintf(c.Out, "Formatting %s with cluster.id %s.\n", dir, id)
	}
	if left == len(cfg.List("log.dirs")) {
		fmt.Fprintln(c.Out, "All of the log directories are already formatted.")
	}
	return nil
}

// either returns the value of an option that has a short and a long name, one of which must be there.
func (c *call) either(names ...string) (string, error) {
	i := slices.IndexFunc(names, c.has)
	if i < 0 {
		return "", usagef("argument --%s/-%s is required", names[1], names[0])
	}
	return c.one(names[i], "")
}
