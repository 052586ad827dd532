package compat

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
)

// The adapters of Kafka's Java client, which is the control: a violation here is a fault of the checker or of the Kafka listener.
// java/Delivery.java describes the protocol.

func produceByJava(ctx context.Context, r *produceCall) error {
	conn, err := dialUntil(ctx)(ctx, "tcp", r.site.java)
	if err != nil {
		return err
	}
	fmt.Fprintf(conn, "produce %s\n%s\n", r.topic, recordLines(r.records))
	lines := bufio.NewScanner(conn)
	for i := 0; lines.Scan(); i++ {
		var partition int32
		var offset int64
		if _, err := fmt.Sscanf(lines.Text(), "acknowledged %d %d", &partition, &offset); err == nil {
			r.acknowledge(i, partition, offset)
		} else {
			r.fail(i, &deliveryError{Message: lines.Text(), Retriable: strings.HasPrefix(lines.Text(), "retriable")})
		}
	}
	return lines.Err()
}

func consumeByJava(m *deliveryMember) error {
	conn, err := dialUntil(m.ctx)(m.ctx, "tcp", m.site.java)
	if err != nil {
		return err
	}
	fmt.Fprintf(conn, "consume %s %s %s %d %d\n", m.topic, m.group, m.from, deliveryWindow/2, deliveryTimeoutSeconds*1000)
	lines := bufio.NewScanner(conn)
	for lines.Scan() {
		var partition int32
		var offset, end int64
		var value string
		switch kind, rest, _ := strings.Cut(lines.Text(), " "); kind {
		case "record":
			fmt.Sscan(rest, &partition, &offset, &value)
			m.process(partition, offset, value)
		case "assigned", "revoked":
			fmt.Sscan(rest, &partition, &offset)
			m.record(deliveryEvent{kind: deliveryKind(kind), partition: partition, offset: offset})
		case "skipped":
			fmt.Sscan(rest, &partition, &offset, &end)
			m.skipped(partition, offset, end, "deleted")
		case "polled":
			m.confirm()
			if m.ctx.Err() != nil {
				return m.ctx.Err()
			} else if m.isLeaving() {
				fmt.Fprintln(conn, "leave")
			} else {
				fmt.Fprintln(conn, "continue")
			}
		case "left":
			return nil
		default:
			return errors.New(lines.Text())
		}
	}
	return cmp.Or(lines.Err(), io.EOF)
}
