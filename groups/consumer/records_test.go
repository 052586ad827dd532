package consumer

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/twmb/franz-go/pkg/kbin"

	"github.com/streambus/streambus/groups/assign"
	"github.com/streambus/streambus/groups/epochs"
	"github.com/streambus/streambus/groups/format"
)

// A schema encodes random values according to one of Kafka's schemas (ConsumerGroup*Value.json in its group
// coordinator). Arrays that must be parallel get the same length.
type schema func(r *rand.Rand, b []byte) []byte

func all(fields ...schema) schema {
	return func(r *rand.Rand, b []byte) []byte {
		for _, f := range fields {
			b = f(r, b)
		}
		return b
	}
}

var (
	int8s  schema = func(r *rand.Rand, b []byte) []byte { return kbin.AppendInt8(b, int8(r.Uint32())) }
	int32s schema = func(r *rand.Rand, b []byte) []byte { return kbin.AppendInt32(b, int32(r.Uint32())) }
	int64s schema = func(r *rand.Rand, b []byte) []byte { return kbin.AppendInt64(b, int64(r.Uint64()|1)) }
	text   schema = func(r *rand.Rand, b []byte) []byte {
		return kbin.AppendCompactString(b, "some texts are longer than others"[:r.IntN(34)])
	}
	nullable schema = func(r *rand.Rand, b []byte) []byte {
		if r.IntN(2) == 0 {
			return kbin.AppendCompactNullableString(b, nil)
		}
		return text(r, b)
	}
	uuid schema = func(r *rand.Rand, b []byte) []byte {
		return kbin.AppendUuid(b, [16]byte{byte(r.Uint32()), 5: byte(r.Uint32()), 15: 1})
	}
	noTags schema = func(_ *rand.Rand, b []byte) []byte { return append(b, 0) }
)

func list(of schema) schema {
	return func(r *rand.Rand, b []byte) []byte {
		n := r.IntN(200) / (1 + r.IntN(60))
		b = kbin.AppendCompactArrayLen(b, n)
		for range n {
			b = of(r, b)
		}
		return b
	}
}

// tag is a tagged field that may be missing.
func tag(number uint32, of schema) schema {
	return func(r *rand.Rand, b []byte) []byte {
		if r.IntN(3) == 0 {
			return append(b, 0)
		}
		return always(number, of)(r, b)
	}
}

func always(number uint32, of schema) schema {
	return func(r *rand.Rand, b []byte) []byte {
		body := of(r, nil)
		return append(kbin.AppendUvarint(kbin.AppendUvarint(append(b, 1), number), uint32(len(body))), body...)
	}
}

// epochsOfPartitions encodes two lists of equal length, the second as a tagged field.
func epochsOfPartitions(r *rand.Rand, b []byte) []byte {
	n := r.IntN(20)
	partitions, epochs := kbin.AppendCompactArrayLen(nil, n), kbin.AppendCompactArrayLen(nil, n)
	for range n {
		partitions, epochs = int32s(r, partitions), int32s(r, epochs)
	}
	return always(0, func(*rand.Rand, []byte) []byte { return epochs })(r, append(b, partitions...))
}

func classicOrNot(r *rand.Rand, b []byte) []byte {
	if r.IntN(2) == 0 {
		return append(b, 0)
	}
	return all(int32s, list(all(text, text, noTags)), noTags)(r, append(b, 1))
}

func TestRecordsHaveTheLayoutOfKafkasSchemas(t *testing.T) {
	for name, c := range map[string]struct {
		layout schema
		fields func() func(*format.Coder)
	}{
		"ConsumerGroupMemberMetadataValue": {
			all(nullable, nullable, text, text, list(text), text, int32s, nullable, always(0, classicOrNot)),
			func() func(*format.Coder) { return (&subscription{classic: &classicMember{}}).fields },
		},
		"ConsumerGroupMetadataValue":                 {all(int32s, tag(0, int64s)), func() func(*format.Coder) { return new(epochs.Epoch).Fields }},
		"ConsumerGroupTargetAssignmentMetadataValue": {all(int32s, tag(0, int64s)), func() func(*format.Coder) { return new(epochs.Epoch).Fields }},
		"ConsumerGroupTargetAssignmentMemberValue": {
			all(list(all(uuid, list(int32s), noTags)), noTags), func() func(*format.Coder) { return epochs.PartitionFields(new(assign.Partitions)) },
		},
		"ConsumerGroupCurrentMemberAssignmentValue": {
			all(int32s, int32s, int8s, list(all(uuid, epochsOfPartitions)), list(all(uuid, epochsOfPartitions)), noTags),
			func() func(*format.Coder) { return new(current).fields },
		},
		"ConsumerGroupRegularExpressionValue": {all(list(text), int64s, int64s, noTags), func() func(*format.Coder) { return new(matches).fields }},
	} {
		t.Run(name, func(t *testing.T) {
			r := rand.New(rand.NewPCG(1, 1))
			for range 300 {
				value := c.layout(r, []byte{0, 0})
				fields := c.fields()
				if err := format.ReadValue(value, fields); err != nil {
					t.Fatalf("%x: %v", value, err)
				}
				if again := format.Value(fields); !bytes.Equal(again, value) {
					t.Fatalf("%x\nis written as\n%x", value, again)
				}
				if cut := value[:2+r.IntN(len(value)-2)]; format.ReadValue(cut, c.fields()) == nil {
					t.Fatalf("%x is no error, which is a part of\n%x", cut, value)
				}
			}
		})
	}
}

// Fields that newer Kafka versions may add to a record are skipped.
func TestUnknownTaggedFieldsAreSkipped(t *testing.T) {
	value := []byte{0, 0, 0, 0, 0, 7, 2, 0, 8, 0, 0, 0, 0, 0, 0, 0, 9, 5, 3, 1, 2, 3}
	var x epochs.Epoch
	if err := format.ReadValue(value, x.Fields); err != nil || fmt.Sprint(x) != "{7 9}" {
		t.Errorf("%v %v", x, err)
	}
	if err := format.ReadValue([]byte{0, 1, 0, 0, 0, 7, 0}, x.Fields); err == nil {
		t.Error("a value of version 1 is no error")
	}
}
