package main

import (
	"context"
	"errors"
	"net/netip"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/admin/operations/doctor"
)

func TestDoctorListsBrokersInEveryFormat(t *testing.T) {
	c, err := kfake.NewCluster(kfake.NumBrokers(3))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.Close)
	for _, format := range []string{"json", "yaml", "table"} {
		if out := must(t, "", "doctor", "-b", c.ListenAddrs()[0], "-o", format); !strings.Contains(out, c.ListenAddrs()[2]) {
			t.Errorf("%s:\n%s", format, out)
		}
	}
}

func TestControlCharactersFromBrokersAreEscaped(t *testing.T) {
	c, err := kfake.NewCluster(kfake.NumBrokers(1))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.Close)
	c.ControlKey(int16(kmsg.Metadata), func(req kmsg.Request) (kmsg.Response, error, bool) {
		c.KeepControl()
		resp := req.ResponseKind().(*kmsg.MetadataResponse)
		resp.Brokers = []kmsg.MetadataResponseBroker{{Host: "\x1b[2J\nok", Port: 9092}}
		return resp, nil, true
	})
	report, err := doctor.Run(t.Context(), doctor.Options{
		Bootstrap: c.ListenAddrs(),
		Resolve:   func(context.Context, string) ([]netip.Addr, error) { return nil, errors.New("no such host") },
	})
	if err != nil {
		t.Fatal(err)
	}
	var out strings.Builder
	if err := writeDoctorReport(&out, report); err != nil || strings.Contains(out.String(), "\x1b") || !strings.Contains(out.String(), `\x1b[2J`) {
		t.Errorf("%q, %v", &out, err)
	}
}
