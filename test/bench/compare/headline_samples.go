package main

// The loads with records from files.

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"

	"github.com/twmb/avro/ocf"
)

const (
	samplesLoad = "samples"
	// minSampleBytes fills many batches, so that the short last batch of each pass does not affect the result.
	minSampleBytes = 1 << 20
)

// sampleLoads returns a load for each file. The producer flushes before it repeats the records, so that no batch has one twice.
func sampleLoads(template headlineLoad, files []string) (loads []headlineLoad, _ error) {
	for _, file := range files {
		records, err := readSample(file)
		if err != nil {
			return nil, fmt.Errorf("read the sample %s: %w", file, err)
		}
		l := template
		l.name = samplesLoad + "-" + filepath.Base(file)
		if slices.ContainsFunc(loads, func(other headlineLoad) bool { return other.name == l.name }) {
			return nil, fmt.Errorf("two samples are named %s", filepath.Base(file))
		}
		l.run = func(ctx context.Context, u *headlineRun, y *system) (values, error) {
			property, err := u.stockValues(ctx, l.name, records)
			if err != nil {
				return nil, err
			}
			return u.sustain(ctx, y, u.duration, property, "load.flush=true")
		}
		loads = append(loads, l)
	}
	return loads, nil
}

// readSample returns the distinct records of a file, in its order.
func readSample(file string) ([][]byte, error) {
	text, err := os.ReadFile(file)
	records := bytes.Split(text, []byte("\n"))
	if err == nil && filepath.Ext(file) == ".avro" {
		records, err = avroRows(text)
	}
	if err != nil {
		return nil, err
	}
	seen, size := map[string]bool{"": true}, 0
	records = slices.DeleteFunc(records, func(record []byte) bool {
		if seen[string(record)] {
			return true
		}
		seen[string(record)] = true
		size += len(record)
		return false
	})
	if size < minSampleBytes {
		return nil, fmt.Errorf("its distinct records have %d bytes, fewer than %d", size, minSampleBytes)
	}
	return records, nil
}

// avroRows returns each row of a container file in Avro's binary encoding.
func avroRows(container []byte) (rows [][]byte, _ error) {
	reader, err := ocf.NewReader(bytes.NewReader(container))
	if err != nil {
		return nil, err
	}
	defer reader.Close()
	for {
		var row any
		err = reader.Decode(&row)
		if errors.Is(err, io.EOF) {
			return rows, nil
		}
		if err != nil {
			return nil, err
		}
		encoded, err := reader.Schema().Encode(row)
		if err != nil {
			return nil, err
		}
		rows = append(rows, encoded)
	}
}
