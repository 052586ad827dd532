package ui

import (
	"cmp"
	"context"
	"fmt"
	"strconv"
	"time"

	v1 "github.com/streambus/streambus/admin/api/streambus/v1"
	"github.com/streambus/streambus/kafkaproto"
)

// recordDetail is the detail view of one record. The script also shows it below the record's row.
type recordDetail struct {
	Position   link
	Time       string // in timeFormat
	TimeType   string
	About      []link // other metadata, and links
	Key, Value []bytesView
	Headers    [][2]string
	Copies     []copyButton
	Remark     string // why decoding with the schema failed
	Whole      string // URL of the page with the untruncated value
}

const maxShownHeaders = 1000

// copyButton is a button's label and the text that it copies.
type copyButton struct{ Name, Text string }

// record shows one record in every applicable format.
func record(v *visit) error {
	name := v.topic()
	partition, err1 := strconv.ParseInt(v.r.PathValue("partition"), 10, 32)
	offset, err2 := strconv.ParseInt(v.r.PathValue("offset"), 10, 64)
	if err1 != nil || err2 != nil || partition < 0 || offset < 0 {
		return invalid("invalid partition or offset: %.40s/%.40s", v.r.PathValue("partition"), v.r.PathValue("offset"))
	}
	position := fmt.Sprintf("%d:%d-%d", partition, offset, offset+1)
	r, err := readRecord(v, name, position)
	if err == nil && r == nil {
		var waiting bool
		if waiting, err = showWaitingRecord(v, name, int32(partition), offset); waiting || err != nil {
			return err
		}
		r, err = readRecord(v, name, position) // it may have become due meanwhile
	}
	if err != nil {
		return err
	}
	if r == nil {
		return kafkaproto.ErrOffsetOutOfRange.With("no record at %s:%d:%d: it was deleted or compacted, or is a transaction marker", name, partition, offset)
	}
	maxBytes, whole := maxTextBytes, v.get("whole") != ""
	if whole {
		maxBytes = wholeValue
	}
	ctx, cancel := context.WithTimeout(v.r.Context(), schemaTimeout)
	defer cancel()
	key, value, problem := newRecordDecoder(v.Schemas).decode(ctx, r)
	shown := &recordDetail{Key: viewsOf(r.Key, key, maxBytes), Value: viewsOf(r.Value, value, maxBytes)}
	if problem != nil {
		shown.Remark = remark(problem)
	}
	for i, h := range r.Headers {
		if i == maxShownHeaders {
			shown.Headers = append(shown.Headers, [2]string{"…", plural(len(r.Headers)-i, "more header")})
			break
		}
		shown.Headers = append(shown.Headers, [2]string{readable(truncateUTF8(h.Key, longValue)), readable(truncateUTF8(h.Value, longValue))})
	}
	shown.Position = link{fmt.Sprintf("%d:%d", partition, offset), recordPage(name, int32(partition), offset)}
	shown.Time = time.UnixMilli(r.GetTimestamp()).UTC().Format(timeFormat)
	shown.TimeType = r.GetTimestampType()
	shown.About = []link{
		{"key " + sizeOf(r.Key) + ", value " + sizeOf(r.Value), ""},
		{"Surrounding records", buildURL(topicPage(name, ""), "at", fmt.Sprintf("%d:%d-", partition, max(offset-pageSize/2, 0)), "order", "oldest")},
	}
	may := v.allowed(name)
	if may.withAnyTopic("WRITE") {
		shown.About = append(shown.About, link{"Replay…", buildURL(topicPage(name, "/replay"), "record", fmt.Sprintf("%d:%d", partition, offset))})
	}
	if !whole && len(r.Value) > maxBytes {
		shown.Whole = v.urlWith("whole", "true")
	}
	from := strconv.FormatInt(offset, 10)
	v.Command = command(append([]string{"consume", positional(name), fmt.Sprintf("--partition=%d", partition), "--offset=" + from, "--count=1"},
		v.shell.decodeFlags("", v.Schemas != nil && problem == nil && hasValueSchema(r))...)...)
	v.Curl = v.shell.curl("/v1/topics"+segment(name)+"/records", "ranges", position)
	if isText(r.Value) && r.Value != nil && len(r.Value) <= maxBytes {
		shown.Copies = append(shown.Copies, copyButton{"value", string(r.Value)})
	}
	kcat := fmt.Sprintf("kcat -b %s -C -t %s -p %d -o %d -c 1", quoted(cmp.Or(v.Address(), defaultBootstrap)), quoted(name), partition, offset)
	shown.Copies = append(shown.Copies, copyButton{"curl", v.Curl}, copyButton{"kcat", kcat}, copyButton{"streambus", v.shell.withBootstrap(v.Command)})
	v.add("").Record = shown
	if may.with(name, "WRITE") {
		return v.offerCopy(r)
	}
	return nil
}

func sizeOf(b []byte) string {
	if b == nil {
		return "null"
	}
	return size(ptr(int64(len(b)))).Text
}

// readRecord returns the record in a range of one offset, or nil.
func readRecord(v *visit, topic, offsets string) (*v1.Record, error) {
	one := &oneRecord{}
	one.request = &v1.ReadRequest{Topic: topic, Ranges: []string{offsets}}
	err := v.Server.Call(v.r.Context(), v1.RecordServiceReadProcedure, nil, one)
	return one.record, err
}

// oneRecord is a call that reads one record.
type oneRecord struct {
	call
	record *v1.Record
}

// Send implements connect.ServerStream.
func (o *oneRecord) Send(msg any) error {
	if m := msg.(*v1.ReadResponse); m.Record != nil {
		o.record = m.Record
	}
	return nil
}
