package main

import (
	"context"
	_ "embed"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/streambus/streambus/admin/bench"
	"github.com/streambus/streambus/internal/testing/clickstream"
)

//go:embed StockLoad.java
var stockSource []byte

// stockLoad is a load of StockLoad.java.
type stockLoad string

const (
	stockStream   stockLoad = "stream"    // as fast as possible
	stockWait     stockLoad = "wait"      // one record at a time
	stockPaced    stockLoad = "paced"     // 10,000 records/s
	stockLagging  stockLoad = "lagging"   // the same, beside a consumer that reads at that rate from the beginning
	stockConsume  stockLoad = "consume"   // the whole topic, once
	stockPerfTest stockLoad = "perf-test" // Kafka's producer-perf-test
)

const (
	// The figures for all records of a stock load, including those of its warm-up, and for the bytes of a producer's values.
	recordCount = "records"
	valueBytes  = "bytes"

	// stockRecords are repeated. That takes 600 batches, so no batch has a record twice.
	stockRecords = 20_000
	eventsFile   = "events"
)

// stockClient returns the JVM of the stock loads, which it starts if necessary.
func (u *suite) stockClient(ctx context.Context) (*loadProcess, error) {
	if u.stock != nil {
		return u.stock, nil
	}
	jvm, err := u.startJavaLoad(ctx, "StockLoad.java", stockSource, "-Xms512m", "-Xmx512m", "-XX:+UseParallelGC", "--enable-native-access=ALL-UNNAMED")
	if err != nil {
		return nil, err
	}
	u.stock = jvm
	_, err = u.stockValues(ctx, eventsFile, clickstream.Events(stockRecords))
	return jvm, err
}

// stockValues returns a property with which a producer sends these values. The JVM reads each name once.
func (u *suite) stockValues(ctx context.Context, name string, records [][]byte) (property string, _ error) {
	jvm, err := u.stockClient(ctx)
	if err != nil {
		return "", err
	}
	var text []byte
	for _, record := range records {
		text = append(binary.BigEndian.AppendUint32(text, uint32(len(record))), record...)
	}
	file := filepath.Join(jvm.dir, name)
	return "load.values=" + file, os.WriteFile(file, text, 0o600)
}

// maxStreamBytes returns a property that ends a stream before its time is over.
func maxStreamBytes(bytes int64) string { return fmt.Sprint("load.max.bytes=", bytes) }

// runStock runs a load of Kafka's Java clients. Apart from the given properties, they have their default settings.
func (u *suite) runStock(ctx context.Context, load stockLoad, t bench.Target, d time.Duration, properties ...string) (values, error) {
	_, err := u.stockClient(ctx)
	if err != nil {
		return nil, err
	}
	fields := []string{string(load), t.Topic, fmt.Sprint(d.Milliseconds()), "load.values=" + filepath.Join(u.stock.dir, eventsFile), "bootstrap.servers=" + t.Bootstrap[0]}
	var response string
	_, err = fmt.Fprintln(u.stock.stdin, strings.Join(append(fields, properties...), "\t"))
	if err == nil {
		response, err = u.stock.line(ctx)
	}
	if err != nil { // a late response would be taken for that of the next load
		err = errors.Join(err, u.stock.end())
		u.stock = nil
		return nil, err
	}
	return parseStockResponse(response)
}

func parseStockResponse(response string) (v values, err error) {
	err = json.Unmarshal([]byte(response), &v)
	if err != nil || v[recordCount] == 0 {
		return nil, fmt.Errorf("the Java client failed: %s", response)
	}
	return v, nil
}
