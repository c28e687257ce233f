package main

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"net"
	"net/http"
	"regexp"
	"sync"
	"time"

	"golang.org/x/net/websocket"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/encoding/gzip"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/emptypb"
)

// session is a client that lives for a few seconds, with one endpoint, transport and user.
type session struct {
	ctx                      context.Context
	address, transport, user string
	readLimit, writeLimit    int  // bytes after which each connection hangs
	resets                   bool // closes with RST
	care                     int  // One call in this many is canceled early.
	channel                  *grpc.ClientConn
}

// call is drawn before it starts, so that timing does not change a session's random choices.
type call struct {
	*method
	messages     [][]byte
	headers      map[string]string
	patience     time.Duration // until it is canceled
	gap          time.Duration // after each message of a stream
	reads        bool
	hasDeadline  bool
	isCompressed bool
	halfCloses   bool
}

// hangingConn stops in the middle of a message, until its context ends.
type hangingConn struct {
	net.Conn
	ctx                 context.Context
	readLeft, writeLeft int
}

func (c *hangingConn) Read(data []byte) (int, error) {
	if c.readLeft <= 0 {
		<-c.ctx.Done()
	}
	n, err := c.Conn.Read(data)
	c.readLeft -= n
	return n, err
}

func (c *hangingConn) Write(data []byte) (int, error) {
	n, err := c.Conn.Write(data[:min(len(data), c.writeLeft)])
	c.writeLeft -= n
	if err == nil && n < len(data) {
		<-c.ctx.Done()
		err = c.ctx.Err()
	}
	return n, err
}

// dial returns a connection that is dropped when ctx ends.
func (s *session) dial(ctx context.Context) (net.Conn, error) {
	conn, err := (&net.Dialer{}).DialContext(ctx, "tcp", s.address)
	if err != nil {
		return nil, err
	}
	if s.resets {
		conn.(*net.TCPConn).SetLinger(0)
	}
	context.AfterFunc(ctx, func() { conn.Close() })
	return &hangingConn{conn, ctx, s.readLimit, s.writeLimit}, nil
}

func (s *session) count(table string, c *call) { count(table, c.Path, s.transport, "user "+s.user) }

func (s *session) send(ctx context.Context, c *call, write func([]byte) error) {
	for _, message := range c.messages {
		if write(message) != nil {
			return
		}
		s.count("sent", c)
		if c.IsBidi {
			time.Sleep(c.gap)
		}
	}
	if !c.reads {
		<-ctx.Done()
	}
}

var digits = regexp.MustCompile(`[0-9]+`)

func (s *session) callGRPC(ctx context.Context, c *call) error {
	options := []grpc.CallOption{grpc.MaxCallRecvMsgSize(64 << 20)}
	if c.isCompressed {
		options = append(options, grpc.UseCompressor(gzip.Name))
	}
	stream, err := s.channel.NewStream(metadata.NewOutgoingContext(ctx, metadata.New(c.headers)),
		&grpc.StreamDesc{ServerStreams: true, ClientStreams: c.IsBidi}, c.Path, options...)
	if err != nil {
		return err
	}
	s.send(ctx, c, func(message []byte) error {
		var raw emptypb.Empty
		raw.ProtoReflect().SetUnknown(message)
		return stream.SendMsg(&raw)
	})
	if c.halfCloses {
		stream.CloseSend()
	}
	if err := stream.RecvMsg(&emptypb.Empty{}); err != nil {
		count("errors", fmt.Sprintf("%.50s", digits.ReplaceAllString(status.Convert(err).Message(), "N")))
		return err
	}
	for stream.RecvMsg(&emptypb.Empty{}) == nil {
	}
	return nil
}

// drain reads a JSON response to its end, and returns an error unless it begins as a success does.
func drain(response io.Reader) error {
	start, _ := io.ReadAll(io.LimitReader(response, 30))
	io.Copy(io.Discard, response)
	if !bytes.Contains(start, []byte(`"header"`)) {
		return errors.New(string(start))
	}
	return nil
}

func (c *call) httpHeader() http.Header {
	header := http.Header{}
	for name, value := range c.headers {
		if name != "authorization" {
			name = "Grpc-Metadata-" + name
		}
		header.Set(name, value)
	}
	if c.hasDeadline {
		header.Set("Grpc-Timeout", fmt.Sprint(c.patience.Microseconds()/2, "u"))
	}
	return header
}

func (s *session) callJSON(ctx context.Context, c *call) error {
	conn, err := s.dial(ctx)
	if err != nil {
		return err
	}
	head := bytes.NewBufferString("POST " + c.JSONPath + " HTTP/1.1\r\nHost: " + s.address + "\r\n")
	c.httpHeader().Write(head)
	format := "Content-Length: %d\r\n\r\n%s"
	if c.IsBidi {
		head.WriteString("Transfer-Encoding: chunked\r\n\r\n")
		format = "%x\r\n%s\r\n"
	}
	head.WriteTo(conn)
	s.send(ctx, c, func(message []byte) error {
		_, err := fmt.Fprintf(conn, format, len(message), message)
		return err
	})
	if c.IsBidi && c.halfCloses {
		io.WriteString(conn, "0\r\n\r\n")
	}
	response, err := http.ReadResponse(bufio.NewReader(conn), nil)
	if err != nil {
		return err
	}
	return drain(response.Body)
}

func (s *session) callWebSocket(ctx context.Context, c *call) error {
	conn, err := s.dial(ctx)
	if err != nil {
		return err
	}
	config, err := websocket.NewConfig("ws://"+s.address+c.JSONPath, "http://"+s.address)
	check(err)
	config.Header = c.httpHeader()
	socket, err := websocket.NewClient(config, conn)
	if err != nil {
		return err
	}
	s.send(ctx, c, func(message []byte) error { return websocket.Message.Send(socket, message) })
	if c.halfCloses {
		socket.WriteClose(1000)
	}
	return drain(socket)
}

func (s *session) run(c *call) {
	ctx, cancel := context.WithCancel(s.ctx)
	defer cancel()
	defer time.AfterFunc(c.patience, cancel).Stop()
	if c.hasDeadline {
		ctx, cancel = context.WithTimeout(ctx, c.patience)
		defer cancel()
	}
	transport := s.callGRPC
	switch s.transport {
	case "JSON":
		transport = s.callJSON
	case "WebSocket":
		transport = s.callWebSocket
	}
	if transport(ctx, c) == nil {
		s.count("ok", c)
	}
}

func (s *session) newCall(g *generator, m *method) *call {
	c := &call{method: m, headers: map[string]string{}, gap: g.delay(),
		patience: 5 * time.Second, reads: !g.oneIn(4 * s.care), hasDeadline: g.oneIn(3),
		isCompressed: g.oneIn(100), halfCloses: g.oneIn(4)}
	if g.oneIn(s.care) {
		c.patience = g.delay()
	}
	marshal := proto.Marshal
	if s.channel == nil {
		marshal = protojson.MarshalOptions{UseProtoNames: g.oneIn(2), UseEnumNumbers: g.oneIn(2)}.Marshal
		for c.JSONPath == "" {
			c.method = pick(g, weighted...)
		}
	}
	for len(c.messages) == 0 || c.IsBidi && !g.oneIn(5) {
		message, err := marshal(g.request(c.method))
		check(err)
		c.messages = append(c.messages, message)
	}
	if token := known().tokens[s.user]; token != "" {
		c.headers["authorization"] = token
	}
	for g.oneIn(4) {
		header := pick(g, [2]string{"hasleader", "true"}, [2]string{"client-api-version", "3.7"}, [2]string{"etcdc-failover", "1"})
		c.headers[header[0]] = header[1]
	}
	if g.oneIn(5 * g.oddness) {
		c.headers["authorization"] = pick(g, "", "a.b.c", fmt.Sprint("abcdefghijklmnop.", g.boundary()))
	}
	return c
}

func (g *generator) byteLimit() int {
	if g.oneIn(8) {
		return g.IntN(pick(g, 500, 20000, 2<<20))
	}
	return math.MaxInt
}

func (s *session) openChannel(g *generator) {
	var err error
	s.channel, err = grpc.NewClient("passthrough:///"+s.address, grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithInitialWindowSize(pick[int32](g, 64<<10, 4<<20)), grpc.WithInitialConnWindowSize(pick[int32](g, 64<<10, 16<<20)),
		grpc.WithContextDialer(func(context.Context, string) (net.Conn, error) { return s.dial(s.ctx) }))
	check(err)
}

// callUnsuccessful patiently calls the methods that have not succeeded yet, so that the rare ones do not depend on luck.
func callUnsuccessful(g *generator) {
	ctx, drop := context.WithTimeout(context.Background(), 5*time.Second)
	defer drop()
	s := &session{ctx: ctx, address: pick(g, plan.Members...), transport: "gRPC", user: "root", readLimit: math.MaxInt, writeLimit: math.MaxInt, care: 1000}
	s.openChannel(g)
	defer s.channel.Close()
	var calls sync.WaitGroup
	for _, m := range plan.Methods {
		if !hasSucceeded(m) {
			c := s.newCall(g, m)
			calls.Go(func() { s.run(c) })
		}
	}
	time.Sleep(50 * time.Millisecond)
	calls.Wait()
}

func runSession(g *generator) {
	ctx, drop := context.WithCancel(context.Background())
	time.AfterFunc(time.Duration(g.IntN(pick(g, 200, 2000, 5000)))*time.Millisecond, drop)
	s := &session{ctx: ctx, address: pick(g, plan.Members...), transport: pick(g, "gRPC", "gRPC", "gRPC", "proxy", "JSON", "WebSocket"),
		user: pick(g, "root", "root", "root", "app", "app", "u1", "none"), readLimit: g.byteLimit(), writeLimit: g.byteLimit(), resets: g.oneIn(2), care: pick(g, 2, 10, 100)}
	if s.transport == "proxy" {
		s.address = plan.Proxy
	}
	if s.transport == "proxy" || s.transport == "gRPC" {
		s.openChannel(g)
		defer s.channel.Close()
	}
	var calls sync.WaitGroup
	slots := make(chan bool, pick(g, 4, 16, 64))
	for ctx.Err() == nil {
		c := s.newCall(g, pick(g, weighted...))
		if g.oneIn(1000) || plan.IsHeavy && g.oneIn(50) || len(c.messages[0]) > 100<<10 && g.oneIn(20) { // A flood multiplies what one call makes the server hold.
			c.reads = g.oneIn(2)
			for range min(300, 200<<20/(1+len(c.messages[0]))) {
				calls.Go(func() { s.run(c) })
			}
		}
		slots <- true
		calls.Go(func() {
			s.run(c)
			<-slots
		})
		if g.oneIn(4) {
			time.Sleep(g.delay())
		}
	}
	calls.Wait()
}
