package fenceposttest

import (
	"context"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	pb "fencepost.invalid/fencepost/fencepostv1"
)

// A connection passes the calls of a client to the issuer, in the place of gRPC. A cancelled waiter
// leaves its queue immediately, so a client never has to withdraw.
type connection struct{ *issuer }

func (c connection) Invoke(ctx context.Context, method string, request, reply any, _ ...grpc.CallOption) (err error) {
	if c.isDown.Load() {
		return errUnavailable
	}
	index := c.endCount.Load() // If it were read after a List, a watch could miss a release.
	var result proto.Message
	switch request := request.(type) {
	case *pb.StatusRequest:
		result = &pb.StatusResponse{InTouch: true}
	case *pb.AcquireRequest:
		result, err = c.acquire(ctx, request)
	case *pb.RenewRequest:
		result = c.renew(request)
	case *pb.ReleaseRequest:
		result = c.release(request)
	case *pb.ResumeRequest:
		result = c.resume(request)
	case *pb.InspectRequest:
		result = c.inspect(request.Resource, request.Holder)
	case *pb.ListRequest:
		result = c.list(request)
	case *pb.AdmitRequest:
		result = c.admit(request)
	default:
		err = status.Errorf(codes.FailedPrecondition, "a MemoryCluster does not have %s", method)
	}
	if err != nil {
		return err
	}
	message, header := result.ProtoReflect(), &pb.ResponseHeader{ClusterId: "memory", Issuer: c.name, AppliedIndex: index}
	message.Set(message.Descriptor().Fields().ByName("header"), protoreflect.ValueOfMessage(header.ProtoReflect()))
	proto.Merge(reply.(proto.Message), result)
	return nil
}

func (c connection) NewStream(ctx context.Context, _ *grpc.StreamDesc, _ string, _ ...grpc.CallOption) (grpc.ClientStream, error) {
	return &watch{ctx: ctx, issuer: c.issuer}, nil
}

// A watch reports the current holder, first immediately and then after each change. It keeps no
// history, because a follower needs only the latest state. A watch of a prefix reports which
// grants have ended, for the waiters of semaphores and shared locks.
type watch struct {
	grpc.ClientStream // nil: the client calls only the methods below
	ctx               context.Context
	issuer            *issuer
	resource, prefix  string
	index             uint64
	changed           <-chan struct{}
}

func (w *watch) SendMsg(message any) error {
	request := message.(*pb.WatchRequest)
	w.resource, w.prefix, w.index = request.GetResource(), request.GetPrefix(), request.After.GetIndex()
	return nil
}

func (w *watch) CloseSend() error { return nil }

func (w *watch) RecvMsg(reply any) error {
	if w.changed != nil {
		select {
		case <-w.changed:
		case <-w.ctx.Done():
			return status.FromContextError(w.ctx.Err()).Err()
		}
	}
	if w.issuer.isDown.Load() {
		return errUnavailable
	}
	w.changed = w.issuer.nextChange()
	if w.prefix != "" {
		reply.(*pb.WatchResponse).Events, w.index = w.issuer.endedSince(w.prefix, w.index)
		return nil
	}
	// For a free resource, this is a grant without a holder and a token.
	current := w.issuer.inspect(w.resource, "").Grant
	event := &pb.WatchEvent{Kind: pb.WatchEventKind_WATCH_EVENT_KIND_GRANTED, Holder: current.GetHolder(), Token: current.GetToken()}
	reply.(*pb.WatchResponse).Events = []*pb.WatchEvent{event}
	return nil
}
