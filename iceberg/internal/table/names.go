package table

import (
	"fmt"
	"path"
	"strconv"
	"strings"

	"github.com/streambus/streambus/internal/config/icebergconfig"
)

// Objects with fixed names in a table's metadata directory.
const (
	hintFile       = "version-hint.text"
	ownerFile      = "streambus-owner.text"
	checkpointFile = "streambus-gc.json"
)

const (
	metadataSuffix    = ".metadata.json"
	deadLettersSuffix = "-dlq"
)

// Identity determines a table's directory, and its name in the catalog.
type Identity struct {
	Root        string // timeline.Root of the cluster
	Topic       string
	ID          string // 32 hex digits, the same for a table and its dead-letter table
	DeadLetters bool
	// Name is the name to create the table with, or to rename it to. The directory does not depend on it. If it is zero, a new table gets
	// its topic's name, and an existing one keeps its own.
	Name icebergconfig.Name
}

func (id Identity) validate() error {
	if id.Root == "" || id.Topic == "" || strings.Contains(id.Root+id.Topic, "/") || !isHexID(id.ID) {
		return fmt.Errorf("invalid table identity %+v", id)
	}
	return nil
}

func isHexID(s string) bool { return len(s) == 32 && strings.Trim(s, "0123456789abcdef") == "" }

// key is unique among all tables.
func (id Identity) key() string {
	if id.DeadLetters {
		return id.ID + deadLettersSuffix
	}
	return id.ID
}

// dir has the topic only for operators. It is shortened and loses its dots, to be a valid part of an object name.
func (id Identity) dir() string {
	return fmt.Sprintf("iceberg/%s/tables/%.100s-%s", id.Root, strings.ReplaceAll(id.Topic, ".", "_"), id.key())
}

func (id Identity) dataObject(name string) string { return id.dir() + "/data/" + name }

func (id Identity) metadataObject(name string) string { return id.dir() + "/metadata/" + name }

func dataName(random [16]byte) string { return fmt.Sprintf("sb-%x.parquet", random) }

func manifestListName(random [16]byte, sequence int64) string {
	return fmt.Sprintf("sb-%x-%d.avro", random, sequence)
}

// manifestName includes the size of the smallest data file, so that compaction can skip manifests without reading them.
func manifestName(random [16]byte, sequence, minFileBytes int64) string {
	return fmt.Sprintf("sb-%x-%d-m%d.avro", random, sequence, minFileBytes)
}

// fileName is the information in the name of a data file, manifest list or manifest.
type fileName struct {
	own          bool  // false for the files of other engines
	sequence     int64 // 0 for a data file
	minFileBytes int64
}

func parseFileName(uri string) fileName {
	extension := path.Ext(uri)
	parts := strings.Split(strings.TrimSuffix(path.Base(uri), extension), "-")
	if len(parts) < 2 || parts[0] != "sb" || !isHexID(parts[1]) {
		return fileName{}
	}
	if extension != ".avro" || len(parts) == 2 {
		return fileName{own: extension == ".parquet" && len(parts) == 2}
	}
	var name fileName
	var err error
	name.sequence, err = strconv.ParseInt(parts[2], 10, 64)
	if err == nil && len(parts) > 3 {
		name.minFileBytes, err = strconv.ParseInt(strings.TrimPrefix(parts[3], "m"), 10, 64)
	}
	name.own = err == nil && len(parts) <= 4
	return name
}

// metadataVersion returns NNNNN of NNNNN-<uuid>.metadata.json, or -1 for any other name.
func metadataVersion(uri string) int64 {
	digits, _, _ := strings.Cut(path.Base(uri), "-")
	version, err := strconv.ParseInt(digits, 10, 64)
	if err != nil || !strings.HasSuffix(uri, metadataSuffix) {
		return -1
	}
	return version
}
