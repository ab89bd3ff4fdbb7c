// Tests the middleware behind routers, a proxy and a Lambda adapter. .ci/hosts-http runs them.
package hosts

import (
	"cmp"
	"io"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"strings"
	"testing"

	"github.com/aws/aws-lambda-go/events"
	"github.com/awslabs/aws-lambda-go-api-proxy/httpadapter"
	"github.com/go-chi/chi/v5"

	"fencepost.invalid/fencepost/guard"
)

const (
	mark     = 1<<53 + 1
	resource = "é, a+b;c"
)

var path = "/api/values/" + url.PathEscape(resource)

var write = guard.HandlerFunc(func(w http.ResponseWriter, r *http.Request) error {
	s, _ := guard.FromContext(r.Context())
	if s.Token < mark {
		return &guard.StaleError{Presented: s.Token, Required: mark}
	}
	_, err := io.WriteString(w, s.Resource)
	return err
})

func serveMux(handler http.Handler) http.Handler {
	fenced := guard.Middleware{Resource: func(r *http.Request) string { return r.PathValue("name") }}
	mux := http.NewServeMux()
	mux.Handle("PUT /values/{name...}", fenced.Wrap(handler))
	return http.StripPrefix("/api", mux)
}

// A host sends a PUT with these headers, and returns the status and the body.
type host func(http.Header) (int, string)

func listen(t *testing.T, handler http.Handler) *httptest.Server {
	server := httptest.NewServer(handler)
	t.Cleanup(server.Close)
	return server
}

func overHTTP(t *testing.T, handler http.Handler) host {
	server := listen(t, handler)
	return func(header http.Header) (int, string) {
		request, _ := http.NewRequest("PUT", server.URL+path, nil)
		request.Header = header
		response, err := server.Client().Do(request)
		if err != nil {
			return 0, err.Error()
		}
		defer response.Body.Close()
		body, _ := io.ReadAll(response.Body)
		return response.StatusCode, string(body)
	}
}

// API Gateway writes names in lower case, and joins repetitions.
func lambda(header http.Header) (int, string) {
	event := events.APIGatewayV2HTTPRequest{RawPath: path, Headers: map[string]string{}}
	event.RequestContext.HTTP.Method = "PUT"
	for name, values := range header {
		event.Headers[strings.ToLower(name)] = strings.Join(values, ",")
	}
	response, err := httpadapter.NewV2(serveMux(write)).Proxy(event)
	if err != nil {
		return 0, err.Error()
	}
	return response.StatusCode, response.Body
}

func TestHostsKeepTheContract(t *testing.T) {
	router := chi.NewRouter()
	router.Route("/api", func(api chi.Router) {
		// The parameters of chi can still be percent-encoded.
		fenced := guard.Middleware{Resource: func(r *http.Request) string { return strings.TrimPrefix(r.URL.Path, "/api/values/") }}
		api.With(fenced.Wrap).Method("PUT", "/values/*", write)
	})
	backend, _ := url.Parse(listen(t, serveMux(write)).URL)
	valid := guard.Sequencer{Resource: resource, Token: mark}
	repeated := valid.Header()
	repeated.Add("X-Fencing-Token", "7")

	for name, send := range map[string]host{
		"ServeMux":     overHTTP(t, serveMux(write)),
		"chi":          overHTTP(t, router),
		"ReverseProxy": overHTTP(t, httputil.NewSingleHostReverseProxy(backend)),
		"Lambda":       lambda,
	} {
		for want, header := range map[int]http.Header{
			200: valid.Header(),
			400: repeated,
			403: guard.Sequencer{Resource: "other", Token: mark}.Header(),
			409: guard.Sequencer{Resource: resource, Token: mark - 1}.Header(),
		} {
			if status, body := send(header); status != want || (want == 200 && body != resource) {
				t.Errorf("%s: got %d %s, want %d", name, status, body, want)
			}
		}
	}
}

func TestHandlerCanFlushAndHijack(t *testing.T) {
	send := overHTTP(t, serveMux(guard.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) error {
		controller := http.NewResponseController(w)
		if err := controller.Flush(); err != nil {
			return err
		}
		connection, _, err := controller.Hijack()
		if err != nil {
			return err
		}
		_, err = io.WriteString(connection, "2\r\nok\r\n0\r\n\r\n")
		return cmp.Or(err, connection.Close())
	})))
	if status, body := send(guard.Sequencer{Resource: resource, Token: mark}.Header()); status != 200 || body != "ok" {
		t.Errorf("got %d %s", status, body)
	}
}
