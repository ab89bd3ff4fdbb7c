// Flood keeps very many calls open, and repeats each one as soon as it fails. No client library does that.
// It prints the locks that it has acquired and released per second, and with -lease also 1 if that lease was lost, or else 0.
//
// It builds within the module of the Go client, and reads the same environment variables.
package main

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"flag"
	"fmt"
	"io"
	"log"
	"net/http"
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
	useJSON     = flag.Bool("json", false, "use the JSON API, with a connection for each call")
	timeout     = flag.Duration("timeout", 10*time.Second, "deadline of each call")
	duration    = flag.Duration("duration", 20*time.Second, "how long to run")
	lease       = flag.Duration("lease", 0, "also keep a lease with this TTL, on the first connection")

	released, lost atomic.Int64
)

// Each worker acquires its own resource, releases it, and starts again.
func acquire(worker uint64) *pb.AcquireRequest {
	return &pb.AcquireRequest{Resource: fmt.Sprint("busy/", worker), Holder: "flood", TtlMs: 30_000}
}

func release(worker uint64, granted *pb.Granted) *pb.ReleaseRequest {
	return &pb.ReleaseRequest{Resource: fmt.Sprint("busy/", worker), Holder: "flood", Token: granted.GetToken().GetValue()}
}

func singleCalls(issuer pb.IssuerClient, worker uint64) {
	var granted *pb.Granted
	for {
		ctx, cancel := context.WithTimeout(context.Background(), *timeout)
		if granted == nil {
			response, _ := issuer.Acquire(ctx, acquire(worker))
			granted = response.GetGranted()
		} else if _, err := issuer.Release(ctx, release(worker, granted)); err == nil {
			granted = nil
			released.Add(1)
		}
		cancel()
	}
}

// keepLease takes a lock, and renews it in the background after each third of its TTL. As in the libraries, the TTL counts
// from when the last successful call was sent.
func keepLease(issuer pb.IssuerClient) {
	request := &pb.AcquireRequest{Resource: "busy/job", Holder: "job", TtlMs: uint64(lease.Milliseconds())}
	began := time.Now()
	token := must(issuer.Acquire(context.Background(), request)).GetGranted().GetToken().GetValue()
	renewal := &pb.RenewRequest{Items: []*pb.RenewItem{{Resource: request.Resource, Holder: request.Holder, Token: token}}}
	expiry := time.AfterFunc(time.Until(began.Add(*lease)), func() { lost.Store(1) })
	go func() {
		for range time.Tick(*lease / 3) {
			sent := time.Now()
			response, err := issuer.Renew(context.Background(), renewal)
			if err == nil && response.GetOutcomes()[0].GetRenewed() != nil {
				expiry.Reset(time.Until(sent.Add(*lease)))
			}
		}
	}()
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
		if response.GetRelease() != nil {
			released.Add(1)
		}
		next(response.GetId(), response.GetAcquire().GetGranted())
	}
}

func jsonCalls(config *tls.Config, endpoint string, worker int) {
	client := http.Client{Transport: &http.Transport{TLSClientConfig: config}, Timeout: *timeout}
	// post returns nil after any failure.
	post := func(path string, body []byte) []byte {
		response, err := client.Post("https://"+endpoint+path, "application/json", bytes.NewReader(body))
		if err != nil {
			return nil
		}
		defer response.Body.Close()
		if body, err = io.ReadAll(response.Body); err != nil || response.StatusCode != http.StatusOK {
			return nil
		}
		return body
	}
	process := os.Getpid() // The locks of an earlier flood may still be held.
	for round := 0; ; round++ {
		lease := post("/v1/acquire", fmt.Appendf(nil, `{"resource": "busy/%d/%d/%d"}`, process, worker, round))
		if lease != nil && post("/v1/release", lease) != nil {
			released.Add(1)
		}
	}
}

func grpcCalls(config *tls.Config, endpoints []string) {
	workers := uint64(*calls / *connections)
	var broken sync.Once
	for n := range *connections {
		connection := must(grpc.NewClient(endpoints[n%len(endpoints)], grpc.WithTransportCredentials(credentials.NewTLS(config))))
		issuer, first := pb.NewIssuerClient(connection), uint64(n)*workers
		if n == 0 && *lease > 0 {
			keepLease(issuer)
		}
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
	if *useJSON {
		for worker := range *calls {
			go jsonCalls(config, endpoints[worker%len(endpoints)], worker)
		}
	} else {
		grpcCalls(config, endpoints)
	}
	time.Sleep(*duration)
	fmt.Printf("%.0f\n", float64(released.Load())/duration.Seconds())
	if *lease > 0 {
		fmt.Println(lost.Load())
	}
}
