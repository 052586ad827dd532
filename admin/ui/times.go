package ui

import (
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"
)

func moment(t *timestamppb.Timestamp) cell {
	if t == nil {
		return text("–")
	}
	return cell{Text: t.AsTime().Format(timeFormat), Class: "moment"}
}

func span(ms int64) string {
	return (time.Duration(ms) * time.Millisecond).Round(time.Second).String()
}
