package main

import "testing"

func TestConsumeFilter(t *testing.T) {
	c := startSchemaCluster(t)
	must(t, "", "topic", "create", "t", "--partitions=1", c.bootstrap)
	c.ok("schema register t-value - --type protobuf", `syntax = "proto3"; message O { int32 order_id = 1; }`, "")
	c.ok("produce t --value-subject t-value", "{}\n{\"orderId\":7}\n{\"orderId\":8}\n", "")
	for flags, want := range map[string]string{
		"value.order_id=0": "0;", "value.order_id>0 --count 1": "1;", "value.orderId>0 --decode value": "1;2;", "-7 --range 0:1-3": "2;", "order --until 1": "0;1;",
	} {
		if got := c.ok("consume t -e --format %o; --filter="+flags, "", ""); got != want {
			t.Errorf("%s: offsets %s, want %s", flags, got, want)
		}
	}
	must(t, "\x00\x00\x00\x00\x63x\n", "produce", "t", c.bootstrap)
	if got := c.expect("consume t -e --format %o; --filter 8", "", exitFailed, "offset 3: value schema 99: not found"); got != "2;" {
		t.Errorf("offsets %s beside an undecodable record", got)
	}
	for _, flags := range []string{"key:", "x --group g", "x --range 0:1-2 --offset 1", "x --until soon"} {
		c.expect("consume t --filter "+flags, "", exitUsage, "")
	}
}

func TestPrefixedBytesFlag(t *testing.T) {
	c := startSchemaCluster(t)
	must(t, "", "topic", "create", "t", "--partitions=1", c.bootstrap)
	c.ok("schema register t-value - --type avro", `"bytes"`, "")
	c.ok("produce t --value-subject t-value --prefixed-bytes value", `"abc"`, "")
	for flags, want := range map[string]string{
		"--decode value": `"\u0006abc";`, "--decode value --prefixed-bytes key": `"\u0006abc";`, "--decode value --prefixed-bytes value": `"abc";`,
		"--filter x616263": "", "--filter x616263 --prefixed-bytes value": "\x00\x00\x00\x00\x01\x06abc;",
	} {
		if got := c.ok("consume t -e --format %s; "+flags, "", ""); got != want {
			t.Errorf("%s: %q, want %q", flags, got, want)
		}
	}
	c.ok("produce t --value-subject t-value", `"abc"`, "")
	c.expect("consume t -e --decode value --prefixed-bytes value", "", exitFailed, "lack the length prefix")
	c.expect("consume t -e --decode value --prefixed-bytes both", "", exitUsage, "must be value, key or key,value")
	c.expect("consume t -e --prefixed-bytes value", "", exitUsage, "require --decode")
}
