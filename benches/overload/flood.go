// Flood keeps very many calls open, and repeats each one as soon as it fails. No client library does that.
//
// It builds within the module of the Go client, and reads the same environment variables.
package main

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"flag"
	"fmt"
	"log"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	pb "fencepost.invalid/fencepost/fencepostv1"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
)

var (
	calls       = flag.Int("calls", 24000, "calls that are open at a time")
	connections = flag.Int("connections", 8, "connections, spread over FENCEPOST_ENDPOINTS")
	streams     = flag.Bool("streams", false, "send the calls of a connection on one Pipeline")
	timeout     = flag.Duration("timeout", 10*time.Second, "deadline of each call")
	duration    = flag.Duration("duration", 20*time.Second, "how long to run")

	succeeded, failed atomic.Int64
)

// Each worker acquires its own resource, releases it, and starts again.
func acquire(worker uint64) *pb.AcquireRequest {
	return &pb.AcquireRequest{Resource: fmt.Sprint("busy/", worker), Holder: "flood", TtlMs: 30_000}
}

func release(worker uint64, granted *pb.Granted) *pb.ReleaseRequest {
	return &pb.ReleaseRequest{Resource: fmt.Sprint("busy/", worker), Holder: "flood", Token: granted.GetToken().GetValue()}
}

func count(ok bool) {
	if ok {
		succeeded.Add(1)
	} else {
		failed.Add(1)
	}
}

func singleCalls(issuer pb.IssuerClient, worker uint64) {
	var granted *pb.Granted
	for {
		ctx, cancel := context.WithTimeout(context.Background(), *timeout)
		if granted == nil {
			response, err := issuer.Acquire(ctx, acquire(worker))
			granted = response.GetGranted()
			count(err == nil)
		} else {
			_, err := issuer.Release(ctx, release(worker, granted))
			granted = nil
			count(err == nil)
		}
		cancel()
	}
}

// pipeline runs the workers first to first+workers-1 on one stream, until it breaks.
func pipeline(issuer pb.IssuerClient, first, workers uint64) error {
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	stream, err := issuer.Pipeline(ctx)
	if err != nil {
		return err
	}
	requests := make(chan *pb.PipelineRequest, workers)
	defer close(requests)
	go func() {
		for request := range requests {
			// Recv reports a broken stream.
			_ = stream.Send(request)
		}
	}()
	next := func(worker uint64, granted *pb.Granted) {
		request := &pb.PipelineRequest{Id: worker, TimeoutMs: uint64(timeout.Milliseconds())}
		if granted == nil {
			request.Operation = &pb.PipelineRequest_Acquire{Acquire: acquire(worker)}
		} else {
			request.Operation = &pb.PipelineRequest_Release{Release: release(worker, granted)}
		}
		requests <- request
	}
	for worker := range workers {
		next(first+worker, nil)
	}
	for {
		response, err := stream.Recv()
		if err != nil {
			return err
		}
		count(response.GetFailure() == nil)
		next(response.GetId(), response.GetAcquire().GetGranted())
	}
}

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}

func main() {
	flag.Parse()
	config := &tls.Config{
		RootCAs:      x509.NewCertPool(),
		Certificates: []tls.Certificate{must(tls.LoadX509KeyPair(os.Getenv("FENCEPOST_CERT"), os.Getenv("FENCEPOST_KEY")))},
	}
	config.RootCAs.AppendCertsFromPEM(must(os.ReadFile(os.Getenv("FENCEPOST_CA"))))
	endpoints := strings.Split(os.Getenv("FENCEPOST_ENDPOINTS"), ",")
	workers := uint64(*calls / *connections)
	var broken sync.Once
	for n := range *connections {
		connection := must(grpc.NewClient(endpoints[n%len(endpoints)], grpc.WithTransportCredentials(credentials.NewTLS(config))))
		issuer, first := pb.NewIssuerClient(connection), uint64(n)*workers
		if *streams {
			go func() {
				for {
					err := pipeline(issuer, first, workers)
					broken.Do(func() { log.Print("a stream broke: ", err) })
				}
			}()
			continue
		}
		for worker := range workers {
			go singleCalls(issuer, first+worker)
		}
	}
	time.Sleep(*duration)
	seconds := duration.Seconds()
	fmt.Printf("%.0f %.0f\n", float64(succeeded.Load())/seconds, float64(failed.Load())/seconds)
}
