package controller

import "testing"

func TestContentDigestIgnoresClaims(t *testing.T) {
	s := claimSite(t, 1, 2)
	digest := func() string {
		d, err := ContentDigest(s.machine.Image().Events())
		if err != nil {
			t.Fatal(err)
		}
		return d
	}
	before := digest()
	s.updateClaim(1, ClaimOpened, 0)
	if !s.machine.Image().hasClaims() || digest() != before {
		t.Error("a claim must be stored, and must not change the digest")
	}
}

// A backup can lack the claims of the last hour, or have claims that were closed since.
func TestMetadataRestoreNeedsNoCurrentClaims(t *testing.T) {
	for claimed, longest := range map[bool]int32{false: 1, true: 2} {
		s := claimSite(t, 1, 2)
		if claimed {
			s.updateClaim(1, ClaimOpened, 0)
		}
		image, err := s.machine.Image().Restored(RestoreOptions{})
		if err != nil {
			t.Fatal(err)
		}
		s.machine = NewMachine(image, s.machine.defaults)
		clear(s.running)
		s.newController()
		s.ends[longest] = 200
		s.upgrade(3 - longest)
		s.run(2 * returnsInTime.ReturnWait)
		s.wantLeader(NoLeader)
		s.upgrade(longest)
		s.run(returnsInTime.ReturnWait)
		s.wantLeader(longest)
		s.wantLoss("", 0)
	}
}
