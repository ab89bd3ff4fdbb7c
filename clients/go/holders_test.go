package fencepost

import (
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	pb "fencepost.invalid/fencepost/fencepostv1"
)

// watches answers each Watch with the next function.
func watches(scripts ...func(*pb.WatchRequest, grpc.ServerStream) error) setup {
	var count atomic.Int64
	return setup{server: []grpc.ServerOption{grpc.StreamInterceptor(func(_ any, stream grpc.ServerStream, _ *grpc.StreamServerInfo, _ grpc.StreamHandler) error {
		request := &pb.WatchRequest{}
		if err := stream.RecvMsg(request); err != nil {
			return err
		}
		return scripts[count.Add(1)-1](request, stream)
	})}}
}

func TestHoldersResumesAndInspectsAfterLostHistory(t *testing.T) {
	lostAt := make(chan time.Time, 1)
	grant := func(stream grpc.ServerStream, token uint64) {
		time.Sleep(time.Second)
		event := &pb.WatchEvent{Kind: pb.WatchEventKind_WATCH_EVENT_KIND_GRANTED, Holder: "h", Token: &pb.Token{Value: token}}
		stream.SendMsg(&pb.WatchResponse{Cursor: &pb.Cursor{Index: 100 * token}, Events: []*pb.WatchEvent{event}})
	}
	watches(func(request *pb.WatchRequest, stream grpc.ServerStream) error {
		equal(t, request.After.Index, 4)
		grant(stream, 1)
		<-stream.Context().Done()
		return nil
	}, func(*pb.WatchRequest, grpc.ServerStream) error {
		return status.Error(codes.ResourceExhausted, "too many watches")
	}, func(request *pb.WatchRequest, stream grpc.ServerStream) error {
		equal(t, request.After.Index, 100)
		grant(stream, 2)
		lostAt <- time.Now()
		return status.Error(codes.OutOfRange, "history lost")
	}, func(*pb.WatchRequest, grpc.ServerStream) error {
		return status.Error(codes.PermissionDenied, "no longer allowed")
	}).simulate(t, on("Inspect", func(e *exchange) {
		if e.number > 1 {
			e.response = &pb.InspectResponse{Grant: &pb.Grant{Holder: "h", Token: &pb.Token{Value: 3}}}
			outage(0, time.Minute)(e)
		}
	}), func(f *fake) {
		var want int64
		for current, err := range f.Holders(f.Context(), "r") {
			if want == 4 {
				equal(f, status.Code(err), codes.PermissionDenied)
			} else {
				equal(f, current.Token, want)
			}
			if want++; current.Token == 1 {
				f.forget()
			}
		}
		equal(f, want, 5)
		equal(f, f.calls("Inspect")[1].at, (<-lostAt).Sub(f.start)+250*ms)
	})
}
