package main

import "time"

// quietPause keeps the client far below any fair share of the server.
const quietPause = 5 * time.Millisecond

func init() {
	cases["quiet"] = loadCase{"one small put at a time, with pauses, as a bystander of another load", runQuiet}
}

func runQuiet(s *settings) error {
	clients, err := s.connect(1)
	if err != nil {
		return err
	}
	defer closeAll(clients)
	puts := begin("quiet", "put")
	for end := s.end(); time.Now().Before(end); time.Sleep(quietPause) {
		_ = puts.time(func() error {
			ctx, cancel := s.call()
			defer cancel()
			_, err := clients[0].Put(ctx, "load/quiet", "value")
			return err
		})
	}
	puts.print()
	return nil
}
