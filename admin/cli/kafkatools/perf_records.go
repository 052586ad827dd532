package kafkatools

import (
	"fmt"
	"io"
	"math/rand/v2"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kgo"
)

// perfRecords generates the records of kafka-producer-perf-test.
type perfRecords struct {
	random       *rand.Rand
	size         int // of random values; 0: other values
	file         string
	payloads     [][]byte // of the file; nil, and no size: increasing numbers
	distribution string
	keys         int64
}

func parsePerfRecords(r *optionReader) *perfRecords {
	p := &perfRecords{
		random: rand.New(rand.NewPCG(uint64(r.integer("random-seed", 0, 64)), 0)), size: int(r.atLeast("record-size", 0, 1, 32)), file: r.text("payload-file", ""),
		distribution: strings.ToLower(r.text("key-distribution", "none")), keys: r.atLeast("record-key-range", 0, 1, 32),
	}
	switch {
	case r.given.count("record-size", "payload-file", "payload-monotonic") != 1:
		r.fail(usageError("exactly one of the arguments --record-size --payload-file --payload-monotonic is required"))
	case p.size > maxRequestBytes:
		r.fail(usagef("Option --record-size must be at most %d", maxRequestBytes))
	case !slices.Contains([]string{"none", "range", "random"}, p.distribution):
		r.fail(usageError("Option --key-distribution must be none, range or random"))
	case (p.distribution != "none") != r.given.has("record-key-range"):
		r.fail(usageError("Option --record-key-range is required with --key-distribution range or random, and only with those"))
	case r.given.has("payload-file"):
		r.fail(p.readPayloads(r.text("payload-delimiter", `\n`)))
	}
	return p
}

func (p *perfRecords) readPayloads(delimiter string) error {
	separator, err := regexp.Compile(delimiter)
	if err != nil {
		return usagef("Invalid --payload-delimiter: %v", err)
	}
	text, err := readInput(p.file)
	if err != nil {
		return err
	}
	items := separator.Split(text, -1)
	for i, item := range items {
		if item != "" || i > 0 && i < len(items)-1 { // like Java's Scanner, skip a delimiter at either end
			p.payloads = append(p.payloads, []byte(item))
		}
	}
	if len(p.payloads) == 0 {
		return illegalArgument("File does not exist or empty file provided.")
	}
	return nil
}

func (p *perfRecords) describe(w io.Writer) error {
	if p.payloads == nil {
		return nil
	}
	path, err := filepath.Abs(p.file)
	if err == nil {
		fmt.Fprintf(w, "Reading payloads from: %s\nNumber of records read: %d\n", path, len(p.payloads))
	}
	return err
}

// maxSize is the size of the largest value that is not a number.
func (p *perfRecords) maxSize() int {
	size := p.size
	for _, payload := range p.payloads {
		size = max(size, len(payload))
	}
	return size
}

func (p *perfRecords) record(number int64) *kgo.Record {
	r := &kgo.Record{Partition: -1}
	switch p.distribution {
	case "range":
		r.Key = strconv.AppendInt(nil, number%p.keys, 10)
	case "random":
		r.Key = strconv.AppendInt(nil, p.random.Int64N(p.keys), 10)
	}
	switch {
	case p.payloads != nil:
		r.Value = p.payloads[p.random.IntN(len(p.payloads))]
	case p.size == 0:
		r.Value = strconv.AppendInt(nil, number, 10)
	default: // random capital letters, which compress as Kafka's do
		r.Value = make([]byte, p.size)
		var bits uint64
		for i := range r.Value {
			if i%8 == 0 {
				bits = p.random.Uint64()
			}
			r.Value[i] = 'A' + byte((bits&0xff)*26>>8)
			bits >>= 8
		}
	}
	return r
}
