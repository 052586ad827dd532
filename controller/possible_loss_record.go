package controller

import (
	"cmp"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/streambus/streambus/kafkaproto"
)

// storedLoss is the record of a partition's possible losses (possible_loss.go). A part without a cause is absent.
type storedLoss struct {
	final       PossibleLoss
	provisional PossibleLoss // ends when no claim is awaited any more
	awaited     []claimRef
	latest      LossCause // of the last change, or amended
}

// amended is the latest cause of a record whose last change has added no loss.
const amended LossCause = "amended"

// claimRef identifies a claim among all that a partition has had.
type claimRef struct {
	Broker int32                  `json:"broker"`
	Epoch  kafkaproto.LeaderEpoch `json:"epoch"`
}

// lossCauses are ordered from the mildest to the worst.
var lossCauses = []LossCause{LossHandover, LossUnsynced, LossUnclean}

// merge returns the sum of two losses.
func (l PossibleLoss) merge(other PossibleLoss) PossibleLoss {
	if l.Cause == "" {
		return other
	}
	if other.Cause == "" {
		return l
	}
	l.From = min(l.From, other.From)
	if other.At.After(l.At) {
		l.At = other.At
	}
	if slices.Index(lossCauses, other.Cause) > slices.Index(lossCauses, l.Cause) {
		l.Cause = other.Cause
	}
	return l
}

func (s storedLoss) total() PossibleLoss { return s.final.merge(s.provisional) }

// with adds a loss, which is provisional if there are claims to await.
func (s storedLoss) with(l PossibleLoss, awaited []claimRef) storedLoss {
	s.latest = l.Cause
	if len(awaited) == 0 {
		s.final = s.final.merge(l)
		return s
	}
	s.provisional = s.provisional.merge(l)
	s.awaited = slices.Concat(s.awaited, slices.DeleteFunc(awaited, func(r claimRef) bool { return slices.Contains(s.awaited, r) }))
	return s
}

func (s storedLoss) without(kept claimRef) storedLoss {
	s.latest = amended
	s.awaited = slices.DeleteFunc(slices.Clone(s.awaited), func(r claimRef) bool { return r == kept })
	if len(s.awaited) == 0 {
		s.provisional = PossibleLoss{}
	}
	return s
}

// lossParts is the JSON form of a storedLoss.
type lossParts struct {
	Final       string     `json:"final,omitempty"`
	Provisional string     `json:"provisional,omitempty"`
	Awaited     []claimRef `json:"awaited,omitempty"`
	Latest      LossCause  `json:"latest"`
}

var possibleLossCodec = fieldCodec[PossibleLoss]{
	format: formatLoss,
	parse: func(text string) (PossibleLoss, bool) {
		l := parseLoss(text)
		return l, l.Cause != ""
	},
}

// The text begins with the total, which is all that release 0.8.0 reads and writes. The parts follow, unless they are that total alone.
var storedLossCodec = fieldCodec[storedLoss]{
	format: func(s storedLoss) string {
		if len(s.awaited) == 0 && s.latest == s.final.Cause {
			return formatLoss(s.final)
		}
		parts, _ := json.Marshal(lossParts{formatLoss(s.final), formatLoss(s.provisional), s.awaited, s.latest}) // strings and numbers cannot fail
		return formatLoss(s.total()) + " " + string(parts)
	},
	parse: func(text string) (storedLoss, bool) {
		total := parseLoss(text)
		var parts lossParts
		at := strings.IndexByte(text, '{')
		if at < 0 {
			return storedLoss{final: total, latest: total.Cause}, total.Cause != ""
		}
		err := json.Unmarshal([]byte(text[at:]), &parts)
		return storedLoss{parseLoss(parts.Final), parseLoss(parts.Provisional), parts.Awaited, parts.Latest}, err == nil
	},
}

func formatLoss(l PossibleLoss) string {
	if l.Cause == "" {
		return ""
	}
	return fmt.Sprintf("%d %d %s", l.At.UnixMilli(), l.From, l.Cause)
}

// parseLoss returns zero for an empty or invalid text. Release 0.7.0 writes no cause.
func parseLoss(text string) (l PossibleLoss) {
	var millis int64
	fields, _ := fmt.Sscanf(text, "%d %d %s", &millis, &l.From, &l.Cause)
	if fields < 2 {
		return PossibleLoss{}
	}
	l.At = time.UnixMilli(millis).UTC()
	l.Cause = cmp.Or(l.Cause, LossUnsynced)
	return l
}
