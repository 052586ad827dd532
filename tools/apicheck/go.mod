module github.com/streambus/streambus/tools/apicheck

go 1.26.0

require (
	golang.org/x/exp v0.0.0-20260813180055-c1d0aacb2297
	golang.org/x/tools v0.52.0
)
