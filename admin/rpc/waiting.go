package rpc

import (
	"context"

	v1 "github.com/streambus/streambus/admin/api/streambus/v1"
	"github.com/streambus/streambus/admin/operations"
)

type waitingService struct{}

// ListWaitingRecords implements v1.WaitingServiceHandler.
func (waitingService) ListWaitingRecords(ctx context.Context, req *v1.ListWaitingRecordsRequest) (*v1.WaitingPage, error) {
	selection, err := selected(req.Topic, req.Partitions)
	if err != nil {
		return nil, err
	}
	return waitingPage(operations.ListWaitingRecords(ctx, target(ctx), operations.WaitingOptions{Topics: selection, PageSize: int(req.PageSize), PageToken: req.PageToken}))
}

// ListBackoffRecords implements v1.WaitingServiceHandler.
func (waitingService) ListBackoffRecords(ctx context.Context, req *v1.ListBackoffRecordsRequest) (*v1.WaitingPage, error) {
	if err := checkNames("group", []string{req.Group}); err != nil {
		return nil, err
	}
	selections, err := parseSelections(distinct(req.Topics))
	if err != nil {
		return nil, err
	}
	o := operations.WaitingOptions{Topics: selections, PageSize: int(req.PageSize), PageToken: req.PageToken}
	return waitingPage(operations.ListBackoffRecords(ctx, target(ctx), req.Group, o))
}

func waitingPage(page *operations.WaitingPage, err error) (*v1.WaitingPage, error) {
	if page == nil {
		return nil, err
	}
	return toResponse(&v1.WaitingPage{Errors: errorsOf(err)}, page)
}
