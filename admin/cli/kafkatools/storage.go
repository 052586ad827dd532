package kafkatools

import (
	"crypto/rand"
	"encoding/base64"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"unicode"
	"uuid"

	"github.com/streambus/streambus/internal/config"
	"github.com/streambus/streambus/internal/disk/metadatadir"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/security"
)

// storageTool is for scripts that format directories before the first start. Nodes format their own directories, so format stores
// only the cluster ID and the initial users.
func storageTool() *tool {
	const latest = "a new cluster starts at the latest feature levels; change them with streambus feature"
	const checked = "format: checked against the configuration, which determines the initial voters."
	format := []string{"format"}
	return &tool{
		name: "kafka-storage", class: "kafka.tools.StorageTool", short: "generate a cluster id; format and inspect log directories",
		example: "random-uuid", about: "The Kafka storage tool: kafka-storage random-uuid, kafka-storage format -t ID -c FILE, or kafka-storage info -c FILE.",
		commands: []string{"format", "info", "random-uuid"},
		options: []option{
			{name: "cluster-id", aliases: []string{"t"}, with: format, value: "id", text: "format: the cluster ID."},
			{name: "config", aliases: []string{"c"}, with: []string{"format", "info"}, value: "file", text: "format, info: the server.properties that names the directories."},
			{name: "ignore-formatted", aliases: []string{"g"}, with: format, text: "format: skip directories that are already formatted."},
			{name: "add-scram", aliases: []string{"S"}, with: format, value: "user", text: "format: an initial user, SCRAM-SHA-512=[name=NAME,password=PASSWORD]. May be repeated."},
			{name: "standalone", aliases: []string{"s"}, with: format, text: checked},
			{name: "no-initial-controllers", aliases: []string{"N"}, with: format, text: checked},
			{name: "initial-controllers", aliases: []string{"I"}, with: format, value: "id@host:port:directory,...", list: true, text: checked},
			{name: "feature", aliases: []string{"f"}, value: "name=level", unsupported: latest},
			{name: "release-version", aliases: []string{"r"}, value: "version", unsupported: latest},
		},
		run: runStorage, fail: failTerse,
	}
}

func runStorage(c *call) error {
	if c.has("format") {
		return c.format()
	}
	if c.has("info") {
		file, err := c.required("config", "c")
		if err != nil {
			return err
		}
		cfg, err := loadServerConfig(file)
		if err != nil {
			return err
		}
		return printStorageInfo(c.Out, dataDirs(cfg))
	}
	id := uuid.NewV4()
	id[0] &= 0x7f // so that its text does not begin with '-', which tools take for an option
	fmt.Fprintln(c.Out, base64.RawURLEncoding.EncodeToString(id[:]))
	return nil
}

const metaFile = "meta.properties"

// format checks all input before it writes anything.
func (c *call) format() error {
	id, err := c.required("cluster-id", "t")
	if err != nil {
		return err
	}
	if strings.TrimSpace(id) == "" || strings.ContainsFunc(id, unicode.IsControl) {
		return terse("The cluster ID must be one non-empty line of text.")
	}
	file, err := c.required("config", "c")
	if err != nil {
		return err
	}
	cfg, err := loadServerConfig(file)
	if err != nil {
		return err
	}
	if err := c.checkInitialVoters(cfg); err != nil {
		return err
	}
	users, err := security.ParseScramUsers(strings.Join(c.values["add-scram"], "\n"), func() []byte { return []byte(rand.Text()) })
	if err != nil {
		return terse("Invalid --add-scram: %v", err)
	}
	dirs, err := c.unformatted(dataDirs(cfg), id)
	if err != nil {
		return err
	}
	if logDirs := cfg.List("log.dirs"); len(dirs) < len(dataDirs(cfg)) {
		// An existing node formats its metadata directory itself, with the cluster ID that it has.
		dirs = slices.DeleteFunc(dirs, func(dir string) bool { return !slices.Contains(logDirs, dir) })
	}
	if first := cfg.List("log.dirs")[0]; slices.Contains(dirs, first) {
		if err := storeUsers(first, users); err != nil { // before meta.properties, which marks the directory as formatted
			return err
		}
	} else if len(users) > 0 {
		c.warn(c.tool.class, "Option --add-scram has no effect, because "+first+" is already formatted")
	}
	for _, dir := range dirs {
		meta := fmt.Appendf(nil, "version=1\nnode.id=%d\ncluster.id=%s\n", cfg.Int("node.id"), strings.ReplaceAll(id, `\`, `\\`))
		if err := writeDurably(dir, metaFile, meta, 0o644); err != nil {
			return err
		}
		fmt.Fprintf(c.Out, "Formatting %s with cluster.id %s.\n", dir, id)
	}
	if len(dirs) == 0 {
		fmt.Fprintln(c.Out, "All of the log directories are already formatted.")
	}
	return nil
}

func dataDirs(cfg *config.Config) []string {
	return metadatadir.All(cfg.List("log.dirs"), cfg.String("metadata.log.dir"))
}

func loadServerConfig(file string) (*config.Config, error) {
	text, err := readRawInput(file)
	if err != nil {
		return nil, err
	}
	hostname, err := os.Hostname()
	if err != nil {
		return nil, err
	}
	cfg, _, err := config.Load(config.Sources{File: text, FileName: file, ReadFile: os.ReadFile, Hostname: hostname})
	return cfg, err
}

// checkInitialVoters compares the quorum options with the configuration. It fails if the node would bootstrap a separate cluster.
func (c *call) checkInitialVoters(cfg *config.Config) error {
	switch n := c.count("standalone", "no-initial-controllers", "initial-controllers"); {
	case n == 0:
		return nil
	case n > 1:
		return usageError("Only one of --standalone, --no-initial-controllers and --initial-controllers may be specified")
	}
	others, err := cfg.Join()
	if err != nil {
		return err
	}
	voters, err := cfg.Voters()
	if err != nil {
		return err
	}
	alone := len(others) == 0 && !slices.ContainsFunc(voters, func(v config.Voter) bool { return int(v.ID) != cfg.Int("node.id") })
	if c.Env("KAFKA_CONTROLLER_QUORUM_VOTERS")+c.Env("KAFKA_CONTROLLER_QUORUM_BOOTSTRAP_SERVERS") != "" {
		alone = false // the environment overrides the file when the node starts
	}
	switch {
	case alone && (len(c.values["initial-controllers"]) > 1 || c.has("no-initial-controllers") && len(voters) == 0):
		return terse("This node would bootstrap a cluster of its own: list all controllers in controller.quorum.bootstrap.servers.")
	case c.has("initial-controllers") || c.has("standalone") && !alone:
		c.warn(c.tool.class, "The initial voters are those in controller.quorum.voters or controller.quorum.bootstrap.servers; each node generates its directory ID")
	}
	return nil
}

func readMeta(dir string) (map[string]string, error) {
	name := filepath.Join(dir, metaFile)
	text, err := os.ReadFile(name)
	if err != nil {
		return nil, err
	}
	return config.ParseProperties(string(text), name)
}

func (c *call) unformatted(all []string, id string) (dirs []string, err error) {
	for _, dir := range all {
		switch meta, err := readMeta(dir); {
		case errors.Is(err, os.ErrNotExist):
			dirs = append(dirs, dir)
		case err != nil:
			return nil, err
		case !c.has("ignore-formatted"):
			return nil, terse("Log directory %s is already formatted. Use --ignore-formatted to ignore this directory and format the others.", dir)
		case meta["cluster.id"] != id:
			c.warn(c.tool.class, "Log directory "+dir+" keeps its cluster ID "+meta["cluster.id"])
		}
	}
	return dirs, nil
}

// storeUsers writes the initial users, or removes those of an interrupted format.
func storeUsers(dir string, users []security.ScramUser) error {
	if len(users) == 0 {
		if err := os.Remove(filepath.Join(dir, security.ScramBootstrapFile)); !errors.Is(err, os.ErrNotExist) {
			return err
		}
		return nil
	}
	data, err := security.EncodeScramUsers(users)
	if err != nil {
		return err
	}
	return writeDurably(dir, security.ScramBootstrapFile, data, 0o600)
}

func writeDurably(dir, name string, data []byte, mode os.FileMode) error {
	if err := os.MkdirAll(dir, 0o750); err != nil {
		return err
	}
	f, err := os.OpenFile(filepath.Join(dir, name+".tmp"), os.O_WRONLY|os.O_CREATE|os.O_TRUNC, mode)
	if err != nil {
		return err
	}
	_, err = f.Write(data)
	if err := errors.Join(err, f.Sync(), f.Close()); err != nil {
		return err
	}
	if err := os.Rename(f.Name(), filepath.Join(dir, name)); err != nil {
		return err
	}
	return env.System().FS.SyncDir(dir)
}
