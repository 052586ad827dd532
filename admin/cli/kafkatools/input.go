package kafkatools

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"

	"github.com/streambus/streambus/internal/text/textfile"
)

// maxInput limits the size of an input file, and of a line of the console producer.
const maxInput = 64 << 20

// readInput returns the text of a file in UTF-8, or in the encoding of its byte order mark.
func readInput(name string) (string, error) {
	raw, err := readRawInput(name)
	if err != nil {
		return "", err
	}
	text, err := textfile.DecodeStrict([]byte(raw))
	if err != nil {
		return "", fmt.Errorf("%s: %w", name, err)
	}
	return string(text), nil
}

// readRawInput returns the bytes of a file. Package config decodes properties files, which may also be Latin-1.
func readRawInput(name string) (string, error) {
	f, err := os.Open(name)
	if errors.Is(err, os.ErrNotExist) {
		return "", javaError{"java.nio.file.NoSuchFileException", name}
	}
	if err != nil {
		return "", err
	}
	defer f.Close()
	raw, err := io.ReadAll(io.LimitReader(f, maxInput+1))
	if err != nil {
		return "", err
	}
	if len(raw) > maxInput {
		return "", fmt.Errorf("%s is larger than %d MiB", name, maxInput>>20)
	}
	return string(raw), nil
}

// jsonInput has the fields of all JSON files of Kafka's tools, since one file may serve several of them. Pointers distinguish a missing or
// null number from 0.
type jsonInput struct {
	Version    int         `json:"version"`
	Partitions []jsonEntry `json:"partitions"`
	Topics     []jsonEntry `json:"topics"`
}

type jsonEntry struct {
	Topic     string   `json:"topic"`
	Partition *int32   `json:"partition"`
	Offset    *int64   `json:"offset"`
	Replicas  []*int32 `json:"replicas"`
	LogDirs   []string `json:"log_dirs"`
}

// readJSON reads the file that an option names. Kafka ignores unknown fields; here the first one gets a warning.
func (c *call) readJSON(option string) (jsonInput, error) {
	in := jsonInput{Version: 1}
	name, err := c.one(option, "")
	if err != nil {
		return in, err
	}
	text, err := readInput(name)
	if err != nil {
		return in, err
	}
	var syntax *json.SyntaxError
	var mismatch *json.UnmarshalTypeError
	line := func(offset int64) int { return 1 + strings.Count(text[:offset], "\n") }
	switch err := json.Unmarshal([]byte(text), &in); {
	case errors.As(err, &syntax):
		return in, operationFailed("The input string is not a valid JSON: %s, line %d: %v", name, line(syntax.Offset), err)
	case errors.As(err, &mismatch) && mismatch.Field == "":
		return in, operationFailed("%s: expected a JSON object, found %s", name, mismatch.Value)
	case mismatch != nil:
		return in, operationFailed("%s, line %d: unexpected %s in field %s", name, line(mismatch.Offset), mismatch.Value, mismatch.Field)
	case err != nil:
		return in, err
	case in.Version != 1:
		return in, operationFailed("Not supported version field value %d", in.Version)
	}
	strict := json.NewDecoder(strings.NewReader(text))
	strict.DisallowUnknownFields()
	if err := strict.Decode(&jsonInput{}); err != nil {
		c.warn(c.tool.class, name+": ignoring "+strings.TrimPrefix(err.Error(), "json: "))
	}
	return in, nil
}

// readPartitions reads the partitions of a JSON file. duplicates is the tool's message for repeated partitions.
func (c *call) readPartitions(option, duplicates string) (map[topicPartition]jsonEntry, error) {
	in, err := c.readJSON(option)
	if err != nil {
		return nil, err
	}
	if in.Partitions == nil {
		return nil, operationFailed("Missing partitions field")
	}
	entries := map[topicPartition]jsonEntry{}
	twice := map[topicPartition]bool{}
	for i, e := range in.Partitions {
		if e.Topic == "" || e.Partition == nil {
			return nil, operationFailed("Entry %d of partitions needs the fields topic and partition", i+1)
		}
		p := topicPartition{e.Topic, *e.Partition}
		if _, ok := entries[p]; ok {
			twice[p] = true
		}
		entries[p] = e
	}
	if len(twice) > 0 {
		return nil, commandFailed("%s: %s", duplicates, join(sortedPartitions(twice), ","))
	}
	return entries, nil
}
