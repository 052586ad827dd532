package main

import (
	"bytes"
	"context"
	_ "embed"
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
	stockStream  stockLoad = "stream"  // as fast as possible
	stockWait    stockLoad = "wait"    // one record at a time
	stockPaced   stockLoad = "paced"   // 10,000 records/s
	stockLagging stockLoad = "lagging" // the same, beside a consumer that reads at that rate from the beginning
	stockConsume stockLoad = "consume"
)

// recordCount is the figure for all records of a stock load, including those of its warm-up.
const recordCount = "records"

const valuesFile = "events.json"

// stockClient returns the JVM of the stock loads, which it starts if necessary.
func (u *suite) stockClient(ctx context.Context) (*loadProcess, error) {
	if u.stock != nil {
		return u.stock, nil
	}
	jvm, err := u.startJavaLoad(ctx, "StockLoad.java", stockSource, "-Xms512m", "-Xmx512m", "-XX:+UseParallelGC")
	if err != nil {
		return nil, err
	}
	err = os.WriteFile(filepath.Join(jvm.dir, valuesFile), bytes.Join(clickstream.Events(20_000), []byte("\n")), 0o600)
	if err != nil {
		return nil, errors.Join(err, jvm.end())
	}
	u.stock = jvm
	return jvm, nil
}

// maxStreamBytes returns a property that ends a stream before its time is over.
func maxStreamBytes(bytes int64) string {
	return fmt.Sprint("load.max.records=", bytes/clickstream.MeanBytes)
}

// limitRate changes the rate of the stream that is running.
func (j *loadProcess) limitRate(recordsPerSecond float64) error {
	_, err := fmt.Fprintf(j.stdin, "limit\t%.0f\n", min(recordsPerSecond, 1e12))
	return err
}

// runStock runs a load of Kafka's Java clients. Apart from the given properties, they have their default settings.
func (u *suite) runStock(ctx context.Context, load stockLoad, t bench.Target, d time.Duration, properties ...string) (values, error) {
	_, err := u.stockClient(ctx)
	if err != nil {
		return nil, err
	}
	fields := []string{string(load), t.Topic, fmt.Sprint(d.Milliseconds()), filepath.Join(u.stock.dir, valuesFile), "bootstrap.servers=" + t.Bootstrap[0]}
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
