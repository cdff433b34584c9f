// Requests as they are written: no client's library retries, routes or mends them.

package main

import (
	"encoding/binary"
	"errors"
	"io"
	"net"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// It only ends the wait for an event that does not come, so it is long enough for an overloaded machine.
const deadline = 2 * time.Minute

// versions has the version to use, by API key.
type versions map[int16]int16

type connection struct {
	net.Conn
	versions versions
}

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

// waitFor asks until the answer is true.
func waitFor(what string, probe func() bool) {
	for end := time.Now().Add(deadline); !probe(); time.Sleep(20 * time.Millisecond) {
		if time.Now().After(end) {
			panic("waited in vain for " + what)
		}
	}
}

func dial(address string, v versions) connection {
	return connection{must(net.Dial("tcp", address)), v}
}

func (c connection) send(request kmsg.Request) {
	request.SetVersion(c.versions[request.Key()])
	must(0, c.SetDeadline(time.Now().Add(deadline)))
	must(c.Write(kmsg.NewRequestFormatter(kmsg.FormatterClientID("same")).AppendRequest(nil, request, 1)))
}

// next returns the body of the next response.
func (c connection) next() ([]byte, error) {
	var header [8]byte // the length, and the correlation id
	if _, err := io.ReadFull(c, header[:]); err != nil {
		return nil, err
	}
	body := make([]byte, binary.BigEndian.Uint32(header[:])-4)
	_, err := io.ReadFull(c, body)
	return body, err
}

// isClosed reads the next response, if there is one.
func (c connection) isClosed() bool {
	_, err := c.next()
	if failure, ok := errors.AsType[net.Error](err); ok && failure.Timeout() {
		panic(err)
	}
	return err != nil
}

// start sends a request, and returns the function that waits for its response.
func start[R kmsg.Response](c connection, request kmsg.Request) func() R {
	c.send(request)
	return func() R {
		response := request.ResponseKind()
		body := must(c.next())
		// A flexible header ends with its tagged fields, of which no broker sends any.
		if response.IsFlexible() && request.Key() != kmsg.ApiVersions.Int16() {
			body = body[1:]
		}
		must(0, response.ReadFrom(body))
		return response.(R)
	}
}

func ask[R kmsg.Response](c connection, request kmsg.Request) R { return start[R](c, request)() }

// newestVersions are those that the broker at this address advertises.
func newestVersions(address string) versions {
	c := dial(address, nil)
	defer c.Close()
	newest := versions{}
	for _, api := range ask[*kmsg.ApiVersionsResponse](c, kmsg.NewPtrApiVersionsRequest()).ApiKeys {
		newest[api.ApiKey] = api.MaxVersion
	}
	return newest
}

// withoutTaggedFields lowers each version to the last one that is not flexible, which older clients send.
func withoutTaggedFields(newest versions) versions {
	older := versions{}
	for key, version := range newest {
		request := kmsg.RequestForKey(key)
		request.SetVersion(version)
		for request.IsFlexible() && request.GetVersion() > 0 {
			request.SetVersion(request.GetVersion() - 1)
		}
		older[key] = request.GetVersion()
	}
	return older
}

func text(nullable *string) string {
	if nullable == nil {
		return "null"
	}
	return *nullable
}

// code is an error code that prints as its name.
type code int16

func (c code) String() string {
	if c == 0 {
		return "NONE"
	}
	return kerr.TypedErrorForCode(int16(c)).Message
}
