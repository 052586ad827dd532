package compat

import (
	"cmp"
	"context"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"regexp"
	"strconv"
)

// The adapters of the REST proxy. They use the binary format.

// proxyFailure is an error response, or the error of one record.
type proxyFailure struct {
	Code        *int `json:"error_code"`
	Message     string
	Error       string
	MayBeStored *bool `json:"may_be_stored"`
}

func (f proxyFailure) asError() *deliveryError {
	permanent := false
	switch *f.Code {
	case 1, 50002, 400, 40002, 413, 422: // Confluent's codes for a non-retriable Kafka error, and for bad requests
		permanent = true
	}
	return &deliveryError{Name: strconv.Itoa(*f.Code), Message: f.Message + f.Error, Retriable: !permanent, MayBeStored: f.MayBeStored}
}

// callProxy returns a *deliveryError for an error response. body and into may be nil.
func callProxy(ctx context.Context, method, url string, body, into any) error {
	const binaryType = "application/vnd.kafka.binary.v2+json"
	header := http.Header{"Content-Type": {"application/vnd.kafka.v2+json"}, "Accept": {"application/vnd.kafka.v2+json"}}
	if method == http.MethodGet {
		header.Set("Accept", binaryType)
	}
	var text []byte
	if body != nil {
		text, _ = json.Marshal(body)
	}
	if request, ok := body.(fields); ok && request["records"] != nil {
		header.Set("Content-Type", binaryType)
	}
	resp, err := sendOnce(ctx, method, url, string(text), header)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	if text, err = io.ReadAll(resp.Body); err != nil {
		return err
	}
	if resp.StatusCode >= 300 {
		var failure proxyFailure
		if json.Unmarshal(text, &failure) != nil || failure.Code == nil {
			return fmt.Errorf("%s: %s", resp.Status, text)
		}
		return failure.asError()
	}
	if into == nil {
		return nil
	}
	return json.Unmarshal(text, into)
}

func produceByProxy(ctx context.Context, r *produceCall) error {
	encode := func(s string) string { return base64.StdEncoding.EncodeToString([]byte(s)) }
	var records []fields
	for _, record := range r.records {
		records = append(records, outgoingRecord{key: encode(record.key), value: encode(record.value)}.asJSON())
	}
	var response struct {
		Offsets []struct {
			proxyFailure
			Partition int32
			Offset    int64
		}
	}
	err := callProxy(ctx, http.MethodPost, "http://"+r.node.proxy+"/topics/"+r.topic, fields{"records": records}, &response)
	for i, result := range response.Offsets {
		if result.Code != nil {
			r.fail(i, result.asError())
		} else {
			r.acknowledge(i, result.Partition, result.Offset)
		}
	}
	return err
}

// consumeByProxy confirms by its next request if autoCommit is set, and otherwise commits the offsets of each response.
//
// An instance outlives its application by minutes, so it is deleted even after a crash, as a restarted application would do.
func consumeByProxy(autoCommit bool) func(*deliveryMember) error {
	return func(m *deliveryMember) error {
		ctx := context.WithoutCancel(m.ctx)
		instances := "http://" + m.pickNode().proxy + "/consumers/" + m.group
		settings := fields{"name": m.name, "format": "binary", "auto.offset.reset": m.from, "auto.commit.enable": strconv.FormatBool(autoCommit)}
		if err := callProxy(ctx, http.MethodPost, instances, settings, nil); err != nil {
			return err
		}
		instance := instances + "/instances/" + m.name
		err := callProxy(ctx, http.MethodPost, instance+"/subscription", fields{"topics": []string{m.topic}}, nil)
		for err == nil && !m.isLeaving() {
			err = pollProxy(m, instance, autoCommit)
		}
		return cmp.Or(err, callProxy(ctx, http.MethodDelete, instance, nil, nil))
	}
}

var proxySkipMessage = regexp.MustCompile(`OFFSET_OUT_OF_RANGE|were deleted|recreated`)

func pollProxy(m *deliveryMember, instance string, autoCommit bool) error {
	var records []struct {
		Partition int32
		Offset    int64
		Value     []byte
	}
	err := callProxy(m.ctx, http.MethodGet, fmt.Sprintf("%s/records?timeout=500&max_bytes=%d", instance, deliveryWindow*deliveryValueBytes/2), nil, &records)
	if failure, ok := errors.AsType[*deliveryError](err); ok && proxySkipMessage.MatchString(failure.Message) {
		m.skipped(-1, 0, 0, failure.Message)
		return nil
	}
	for _, r := range records {
		m.process(r.Partition, r.Offset, string(r.Value))
	}
	var offsets []fields
	for partition, next := range m.confirm() {
		offsets = append(offsets, fields{"topic": m.topic, "partition": partition, "offset": next - 1}) // the proxy adds one
	}
	if err == nil && !autoCommit && offsets != nil {
		err = callProxy(m.ctx, http.MethodPost, instance+"/offsets", fields{"offsets": offsets}, nil)
	}
	if err != nil {
		return errors.New(err.Error()) // Confluent's codes do not say whether a new instance can succeed
	}
	return nil
}
