package fencepost

import (
	"context"
	"slices"
	"sync/atomic"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	pb "fencepost.invalid/fencepost/fencepostv1"
)

// A fakeStream is one call of Pipeline at a fake node. Its operations are ordinary exchanges.
type fakeStream struct {
	number  int // among the streams of all nodes, from 1
	at      time.Duration
	endedAt atomic.Int64
	stuck   atomic.Bool // it reads and answers no more requests
	end     chan error  // takes its status
}

func (s *fakeStream) ended() time.Duration { return time.Duration(s.endedAt.Load()) }

// stream returns the stream with this number.
func (f *fake) stream(number int) *fakeStream { return f.streams()[number-1] }

func (f *fake) streams() []*fakeStream {
	f.logMu.Lock()
	defer f.logMu.Unlock()
	return slices.Clone(f.streamLog)
}

type fakeIssuer struct {
	pb.UnimplementedIssuerServer
	fake     *fake
	node     int
	onStream func(*fakeStream) error
}

func (i fakeIssuer) Pipeline(call pb.Issuer_PipelineServer) error {
	f, ctx := i.fake, call.Context()
	s := &fakeStream{at: f.elapsed(), end: make(chan error, 1)}
	s.endedAt.Store(int64(never))
	defer func() { s.endedAt.Store(int64(f.elapsed())) }()
	f.logMu.Lock()
	f.streamLog = append(f.streamLog, s)
	s.number = len(f.streamLog)
	f.logMu.Unlock()
	if i.onStream != nil {
		if err := i.onStream(s); err != nil {
			return err
		}
	}

	responses := make(chan *pb.PipelineResponse)
	go func() {
		for {
			request, err := call.Recv()
			if err != nil || s.stuck.Load() {
				return
			}
			go func() {
				select {
				case responses <- i.operate(ctx, s, request):
				case <-ctx.Done():
				}
			}()
		}
	}()
	for {
		select {
		case response := <-responses:
			call.Send(response)
		case err := <-s.end:
			return err
		case <-ctx.Done():
			return nil
		}
	}
}

func (i fakeIssuer) operate(ctx context.Context, s *fakeStream, request *pb.PipelineRequest) *pb.PipelineResponse {
	response := &pb.PipelineResponse{Id: request.Id}
	err := status.Error(codes.InvalidArgument, "no operation")
	message := request.ProtoReflect()
	if field := message.WhichOneof(message.Descriptor().Oneofs().ByName("operation")); field != nil {
		ctx, cancel := context.WithTimeout(ctx, fromMillis(request.TimeoutMs))
		defer cancel()
		method := map[protoreflect.Name]string{"acquire": "Acquire", "release": "Release"}[field.Name()]
		e := &exchange{ctx: ctx, node: i.node, stream: s.number, method: method, request: message.Get(field).Message().Interface()}
		i.fake.answer(e)
		setField(response, field.Name(), e.response)
		err = e.err
	}
	if err != nil {
		failure := status.Convert(err).Proto()
		details, _ := proto.Marshal(failure)
		setField(response, "failure", &pb.PipelineFailure{Code: failure.Code, Message: failure.Message, Details: details})
	}
	return response
}

func setField(message proto.Message, name protoreflect.Name, value proto.Message) {
	fields := message.ProtoReflect()
	fields.Set(fields.Descriptor().Fields().ByName(name), protoreflect.ValueOfMessage(value.ProtoReflect()))
}
