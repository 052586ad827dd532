package main

import (
	"strings"
	"testing"
	"time"
)

func TestPartitionsMoveAndNodesAreDrained(t *testing.T) {
	addresses, _ := threeNodes(t)
	at := func(command string) string {
		t.Helper()
		return must(t, "", append(strings.Fields(command), "-b", addresses)...)
	}
	has := func(command string, want ...string) {
		t.Helper()
		got := strings.Join(strings.Fields(at(command)), " ")
		for _, w := range want {
			if !strings.Contains(got, w) {
				t.Errorf("%s: no %q in %s", command, w, got)
			}
		}
	}
	// Nodes hear of a change one after the other, and the command asks any of them.
	soon := func(command string, right func(string) bool) {
		t.Helper()
		var got string
		for range 100 {
			code, out, stderr := call(t, "", append(strings.Fields(command), "-b", addresses)...)
			if code == exitClean && right(out) {
				return
			}
			got = out + stderr
			time.Sleep(50 * time.Millisecond)
		}
		t.Errorf("%s still prints %s", command, got)
	}
	at("topic create t --partitions 2 --replication-factor 1")
	must(t, "a\nb\nc\nd\n", "produce", "t", "-b", addresses)
	at("partition move t --to 1,2")
	has("partition move t --to 2,3 --dry-run", "t 0 1,2 2,3", "t 1 2,1 3,2", "planned")
	has("partition move t --to 2,3 --bytes-per-second 1000000", "t 0 1,2 2,3", "t 1 2,1 3,2", "done")
	has("partition move t --to 2,3", "nothing to move")
	soon("partition list t", func(got string) bool {
		got = strings.Join(strings.Fields(got), " ")
		return strings.Contains(got, "t 0 2 2,3") && strings.Contains(got, "t 1 3 3,2")
	})
	has("partition move t --cancel", "nothing to move")

	has("cluster drain 2 --dry-run", "t 0 2,3 1,3", "t 1 3,2 3,1", "node 2 would lose 2 replicas")
	has("cluster drain 2", "t 0 2,3 1,3", "t 1 3,2 3,1", "done broker 2 is drained", "node 2 has no replicas")
	at("topic create u --partitions 6 --replication-factor 2")
	soon("partition list u", func(got string) bool {
		return strings.Contains(got, "1,3") && !strings.Contains(got, "2,") && !strings.Contains(got, ",2")
	})
	if code, _, text := call(t, "", "cluster", "drain", "3", "-b", addresses); code != exitFailed || !strings.Contains(text, "nothing was moved: no eligible broker for replicas of topics t") {
		t.Errorf("draining another one leaves too few: %d %s", code, text)
	}
	if code, _, text := call(t, "", "cluster", "drain", "9", "-b", addresses); code != exitFailed || !strings.Contains(text, "no broker 9") {
		t.Errorf("draining a node that is not there: %d %s", code, text)
	}
	has("cluster drain 3 --for-restart", "node 3 can be restarted")
	leads := func(got string) bool { return strings.Contains(got, `"leader": 3`) }
	soon("partition list t u -o json", func(got string) bool { return !leads(got) })
	has("cluster drain 1 --for-restart", "no other broker can lead t:0, t:1") // 3 is in sync, and drained
	at("cluster undrain 1")
	at("cluster undrain 3")
	at("cluster undrain 2")
	soon("partition list t u -o json", leads)
	has("cluster balance --dry-run", "broker 2 has 0")
	at("cluster balance")
	soon("cluster balance --dry-run", func(got string) bool { return strings.Contains(got, "nothing to move") })
}
