package telemetry

import (
	"math"
	"strconv"

	"google.golang.org/protobuf/encoding/protowire"
)

// This file reads MetricsData of OpenTelemetry's protocol (opentelemetry/proto/metrics/v1/metrics.proto). Clients of Kafka push gauges and
// sums (KIP-714), so other kinds of metrics are skipped. Sums are cumulative, as the broker requests.

// point is one data point of a metric. Its byte slices alias the message.
type point struct {
	name    []byte
	counter bool // monotonic
	value   float64
	// resource and data are messages with attributes, see eachAttribute.
	resource, data []byte
}

// Protobuf field numbers.
const (
	resourceMetricsOfData                  = 1
	resourceOfMetrics, scopesOfMetrics     = 1, 2
	metricsOfScope                         = 2
	nameOfMetric, gaugeOfMetric, sumMetric = 1, 5, 7
	pointsOfMetric                         = 1
	temporalityOfSum, monotonicSum         = 2, 3
	doubleOfPoint, intOfPoint              = 4, 6
	attributesOfResource                   = 1
	attributesOfPoint                      = 7
	keyOfAttribute, valueOfAttribute       = 1, 2
)

// deltaTemporality is a value of temporalityOfSum.
const deltaTemporality = 1

// field is one field of a message.
type field struct {
	number protowire.Number
	bytes  []byte // a string or a nested message
	bits   uint64 // a number
}

// eachField calls do for the fields of a message, in their order. It returns an error if the message is malformed, or that of do.
func eachField(message []byte, do func(field) error) error {
	for len(message) > 0 {
		number, kind, n := protowire.ConsumeTag(message)
		if n < 0 {
			return protowire.ParseError(n)
		}
		message = message[n:]
		f := field{number: number}
		switch kind {
		case protowire.BytesType:
			f.bytes, n = protowire.ConsumeBytes(message)
		case protowire.VarintType:
			f.bits, n = protowire.ConsumeVarint(message)
		case protowire.Fixed64Type:
			f.bits, n = protowire.ConsumeFixed64(message)
		default:
			n = protowire.ConsumeFieldValue(number, kind, message)
		}
		if n < 0 {
			return protowire.ParseError(n)
		}
		message = message[n:]
		if err := do(f); err != nil {
			return err
		}
	}
	return nil
}

// eachMessage calls do for the fields of a message that have this number and are messages.
func eachMessage(message []byte, number protowire.Number, do func([]byte) error) error {
	return eachField(message, func(f field) error {
		if f.number != number {
			return nil
		}
		return do(f.bytes)
	})
}

// eachPoint calls do for the points of all gauges and sums in a MetricsData. It returns an error if that is malformed, or that of do.
func eachPoint(data []byte, do func(point) error) error {
	return eachMessage(data, resourceMetricsOfData, func(metrics []byte) error {
		var resource []byte
		err := eachMessage(metrics, resourceOfMetrics, func(r []byte) error { resource = r; return nil })
		if err != nil {
			return err
		}
		return eachMessage(metrics, scopesOfMetrics, func(scope []byte) error {
			return eachMessage(scope, metricsOfScope, func(metric []byte) error { return pointsOf(metric, resource, do) })
		})
	})
}

// pointsOf calls do for the points of a Metric.
func pointsOf(metric, resource []byte, do func(point) error) error {
	p := point{resource: resource}
	var points []byte
	err := eachField(metric, func(f field) error {
		switch f.number {
		case nameOfMetric:
			p.name = f.bytes
		case gaugeOfMetric, sumMetric:
			points = f.bytes
		}
		return nil
	})
	if err != nil {
		return err
	}
	delta := false
	err = eachField(points, func(f field) error {
		switch f.number {
		case temporalityOfSum:
			delta = f.bits == deltaTemporality
		case monotonicSum:
			p.counter = f.bits != 0
		}
		return nil
	})
	if err != nil || delta {
		return err
	}
	return eachMessage(points, pointsOfMetric, func(data []byte) error {
		p.data, p.value = data, math.NaN()
		err := eachField(data, func(f field) error {
			switch f.number {
			case doubleOfPoint:
				p.value = math.Float64frombits(f.bits)
			case intOfPoint:
				p.value = float64(int64(f.bits))
			}
			return nil
		})
		if err != nil || math.IsNaN(p.value) { // an average over no samples is NaN
			return err
		}
		return do(p)
	})
}

// eachAttribute calls do for the attributes of a message that are texts or numbers. number is that of the field that has them.
func eachAttribute(message []byte, number protowire.Number, do func(name, value string)) error {
	return eachMessage(message, number, func(attribute []byte) error {
		var name, value []byte
		err := eachField(attribute, func(f field) error {
			switch f.number {
			case keyOfAttribute:
				name = f.bytes
			case valueOfAttribute:
				value = f.bytes
			}
			return nil
		})
		if err != nil {
			return err
		}
		return eachField(value, func(f field) error {
			if text, ok := f.anyValue(); ok {
				do(string(name), text)
			}
			return nil
		})
	})
}

// anyValue is the text of a field of AnyValue. Lists and maps have none.
func (f field) anyValue() (string, bool) {
	switch f.number {
	case 1:
		return string(f.bytes), true
	case 2:
		return strconv.FormatBool(f.bits != 0), true
	case 3:
		return strconv.FormatInt(int64(f.bits), 10), true
	case 4:
		return strconv.FormatFloat(math.Float64frombits(f.bits), 'g', -1, 64), true
	}
	return "", false
}
