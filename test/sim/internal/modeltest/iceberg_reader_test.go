package modeltest

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"
	"slices"
	"strings"

	"github.com/parquet-go/parquet-go"
	"github.com/twmb/avro/ocf"

	"github.com/streambus/streambus/internal/extension/icebergstatus"
)

// tableView is one partition's part of an Iceberg table, as a query engine reads it.
type tableView struct {
	position    tablePosition
	rows        []fetchedRecord
	gaps        []icebergstatus.Gap
	gapsDropped bool // a table keeps only the last maxGaps
}

const maxGaps = 100

type tablePosition struct{ Offset, InitialEnd int64 }

func (v tableView) countGaps(offset int64, kinds ...icebergstatus.GapKind) (n int) {
	for _, g := range v.gaps {
		if slices.Contains(kinds, g.Kind) && g.From <= offset && offset < g.To {
			n++
		}
	}
	return n
}

type tableMetadata struct {
	Properties map[string]string
	Current    int64 `json:"current-snapshot-id"`
	Snapshots  []struct {
		ID   int64  `json:"snapshot-id"`
		List string `json:"manifest-list"`
	}
}

type tableRow struct {
	Partition int32   `parquet:"partition"`
	Offset    int64   `parquet:"offset"`
	Micros    int64   `parquet:"timestamp,optional,timestamp(microsecond)"`
	Key       string  `parquet:"key,optional"`
	Value     *string `parquet:"value,optional"`
	Headers   []struct {
		Key string `parquet:"key,optional"`
	} `parquet:"headers,optional,list" parquet-element:",optional"`
}

// readTable fails unless the table's position has reached minOffset.
func (r *run) readTable(p *partition, minOffset int64) (v tableView, err error) {
	metadata, err := r.loadTable(p.name)
	if err != nil {
		return v, err
	}
	var progress struct {
		Positions []tablePosition
		Gaps      []icebergstatus.Gap
	}
	text := metadata.Properties["streambus.progress"]
	if json.Unmarshal([]byte(text), &progress) != nil || int(p.index) >= len(progress.Positions) || progress.Positions[p.index].Offset < minOffset {
		return v, fmt.Errorf("want offset %d, but the progress is %s", minOffset, text)
	}
	v.position = progress.Positions[p.index]
	v.gapsDropped = len(progress.Gaps) == maxGaps
	v.gaps = slices.DeleteFunc(progress.Gaps, func(g icebergstatus.Gap) bool { return g.Partition != p.index })
	for _, snapshot := range metadata.Snapshots {
		if snapshot.ID == metadata.Current {
			v.rows, err = r.readSnapshot(snapshot.List, p.index)
		}
	}
	return v, err
}

func (r *run) loadTable(name string) (tableMetadata, error) {
	client := http.Client{Timeout: *waitTimeout}
	resp, err := client.Get(r.cluster.AdminURL() + "/iceberg/v1/namespaces/default/tables/" + name)
	if err != nil {
		return tableMetadata{}, err
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	if err != nil || resp.StatusCode != http.StatusOK {
		return tableMetadata{}, cmp.Or(err, fmt.Errorf("%s: %s", resp.Status, body))
	}
	var loaded struct{ Metadata tableMetadata }
	err = json.Unmarshal(body, &loaded)
	return loaded.Metadata, err
}

func (r *run) readSnapshot(manifestList string, index int32) (records []fetchedRecord, err error) {
	const deleted = int32(2)
	err = r.eachAvroRecord(manifestList, func(manifest map[string]any) error {
		return r.eachAvroRecord(manifest["manifest_path"].(string), func(entry map[string]any) error {
			if entry["status"] == deleted {
				return nil
			}
			data, err := r.readWarehouse(entry["data_file"].(map[string]any)["file_path"].(string))
			if err != nil {
				return err
			}
			rows, err := parquet.Read[tableRow](bytes.NewReader(data), int64(len(data)))
			for _, row := range rows {
				if row.Partition == index {
					records = append(records, row.record())
				}
			}
			return err
		})
	})
	return records, err
}

func (row tableRow) record() fetchedRecord {
	rec := fetchedRecord{offset: row.Offset, timestamp: row.Micros / 1000, key: row.Key}
	if row.Value != nil {
		rec.value = []byte(*row.Value)
	}
	if len(row.Headers) == 1 {
		rec.id = row.Headers[0].Key
	}
	return rec
}

func (r *run) eachAvroRecord(uri string, visit func(map[string]any) error) error {
	data, err := r.readWarehouse(uri)
	if err != nil {
		return err
	}
	reader, err := ocf.NewReader(bytes.NewReader(data))
	for err == nil {
		var record map[string]any
		if err := reader.Decode(&record); err != nil {
			return ignore(err, io.EOF)
		}
		err = visit(record)
	}
	return err
}

func (r *run) readWarehouse(uri string) ([]byte, error) {
	if path, ok := strings.CutPrefix(uri, "file://"); ok {
		return os.ReadFile(path)
	}
	object, err := r.store.bucket.GetObject(bucketName, strings.TrimPrefix(uri, "s3://"+bucketName+"/"), nil)
	if err != nil {
		return nil, err
	}
	defer object.Contents.Close()
	return io.ReadAll(object.Contents)
}
