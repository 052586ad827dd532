package nodes

import (
	"testing"
	"time"
)

// FuzzProofs: nobody is taken for a node who does not know the secret, and no message makes either end panic.
func FuzzProofs(f *testing.F) {
	s, err := ParseSecret([]byte(oldSecret))
	if err != nil {
		f.Fatal(err)
	}
	other, err := ParseSecret([]byte(newSecret))
	if err != nil {
		f.Fatal(err)
	}
	caller := NewCaller(other, 1, nonce(), nil)
	proofs, err := caller.Prove(make([]byte, firstBytes))
	if err != nil {
		f.Fatal(err)
	}
	f.Add(caller.First(), proofs, []byte(oldSecret+"\n# of the nodes\r\n"+newSecret))
	f.Fuzz(func(t *testing.T, first, second, file []byte) {
		m := NewMechanism(s, 2)
		for _, message := range [][]byte{first, second, first} {
			if _, login, _ := m.Step(time.Time{}, message); login != nil {
				t.Fatalf("%v is let in", login)
			}
		}
		c := NewCaller(s, 1, nonce(), nil)
		_, _ = c.Prove(first)
		if node, err := c.Check(second); err == nil {
			t.Fatalf("node %d is believed", node)
		}
		_, _ = ParseSecret(file)
	})
}
