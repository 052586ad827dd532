package operations

import (
	"cmp"
	"encoding/base64"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/streambus/streambus/kafkaproto"
)

const (
	defaultWaitingPage = 100
	maxWaitingPage     = 1000
	maxPreviewBytes    = 1024 // of a key or value in a page
)

// WaitingOptions select a page of waiting records.
type WaitingOptions struct {
	Topics    []PartitionSelection // for a group, empty means all of its topics
	PageSize  int                  // at most 1,000; 0: 100
	PageToken string               // TOPIC:PARTITION:OFFSET of the first record; empty: the first page
}

// WaitingPage has records that a delivery delay or a redelivery backoff holds back, sorted by topic, partition and offset.
type WaitingPage struct {
	Records       []WaitingRecord `json:"records"`
	NextPageToken string          `json:"nextPageToken,omitempty"`
	Note          string          `json:"note,omitempty"` // why no record can wait

	size int
	from recordPosition
}

// WaitingRecord has the first 1,024 bytes of a record's key and value. The sizes are those of the whole.
type WaitingRecord struct {
	Topic         string  `json:"topic"`
	Partition     int32   `json:"partition"`
	Offset        int64   `json:"offset"`
	Due           string  `json:"due"`                  // RFC 3339
	Deliveries    *int32  `json:"deliveries,omitempty"` // so far, of a record in backoff
	Key           *string `json:"key,omitempty"`
	KeyEncoding   string  `json:"keyEncoding,omitempty"`
	KeySize       *int32  `json:"keySize,omitempty"`
	Value         *string `json:"value,omitempty"`
	ValueEncoding string  `json:"valueEncoding,omitempty"`
	ValueSize     *int32  `json:"valueSize,omitempty"`
	Unread        bool    `json:"unread,omitempty"` // the key and value are unknown: the record is deleted, or could not be read
}

// recordPosition identifies a record.
type recordPosition struct {
	topicPartition
	offset int64
}

func (p recordPosition) String() string { return fmt.Sprintf("%v:%d", p.topicPartition, p.offset) }

func parseRecordPosition(topic, partition, offset string) (recordPosition, bool) {
	p, partitionErr := strconv.ParseInt(partition, 10, 32)
	o, offsetErr := strconv.ParseInt(offset, 10, 64)
	return recordPosition{topicPartition{topic, int32(p)}, o}, topic != "" && partitionErr == nil && offsetErr == nil && p >= 0 && o >= 0 && o < NoEnd
}

func (o WaitingOptions) newPage() (*WaitingPage, error) {
	if o.PageSize < 0 || o.PageSize > maxWaitingPage {
		return nil, Usagef("page size %d is not between 1 and %d", o.PageSize, maxWaitingPage)
	}
	page := &WaitingPage{Records: []WaitingRecord{}, size: cmp.Or(o.PageSize, defaultWaitingPage)}
	if o.PageToken == "" {
		return page, nil
	}
	topic, rest, _ := strings.Cut(o.PageToken, ":")
	partition, offset, _ := strings.Cut(rest, ":")
	var ok bool
	if page.from, ok = parseRecordPosition(topic, partition, offset); !ok {
		return nil, Usagef("page token %.60q is not TOPIC:PARTITION:OFFSET", o.PageToken)
	}
	return page, nil
}

// remaining removes the partitions of earlier pages.
func (page *WaitingPage) remaining(partitions []topicPartition) []topicPartition {
	return slices.DeleteFunc(partitions, func(p topicPartition) bool { return comparePartitions(p, page.from.topicPartition) < 0 })
}

// firstOffset returns the offset at which the page begins in a partition.
func (page *WaitingPage) firstOffset(p topicPartition) int64 {
	if p == page.from.topicPartition {
		return page.from.offset
	}
	return 0
}

// add appends a record. If the page is full, it makes the record the start of the next page, and returns nil.
func (page *WaitingPage) add(at recordPosition, dueMillis int64) *WaitingRecord {
	if len(page.Records) == page.size {
		page.NextPageToken = at.String()
		return nil
	}
	page.Records = append(page.Records, WaitingRecord{Topic: at.topic, Partition: at.partition, Offset: at.offset, Due: formatDue(dueMillis), Unread: true})
	return &page.Records[len(page.Records)-1]
}

func (page *WaitingPage) Full() bool { return page.NextPageToken != "" }

func formatDue(millis int64) string {
	return time.UnixMilli(millis).UTC().Format("2006-01-02T15:04:05.000Z")
}

func (w *WaitingRecord) setContent(r kafkaproto.Record) {
	w.Unread = false
	w.Key, w.KeyEncoding, w.KeySize = previewOf(r.Key)
	w.Value, w.ValueEncoding, w.ValueSize = previewOf(r.Value)
}

func previewOf(b []byte) (*string, string, *int32) {
	if b == nil {
		return nil, "", nil
	}
	preview := TruncateText(b, maxPreviewBytes)
	if utf8.Valid(preview) {
		return new(string(preview)), "", new(int32(len(b)))
	}
	return new(base64.StdEncoding.EncodeToString(preview)), "base64", new(int32(len(b)))
}

// TruncateText returns up to limit bytes, without splitting a UTF-8 character.
func TruncateText(b []byte, limit int) []byte {
	if len(b) <= limit {
		return b
	}
	end := limit
	for end > limit-utf8.UTFMax && !utf8.RuneStart(b[end]) {
		end--
	}
	return b[:end]
}
