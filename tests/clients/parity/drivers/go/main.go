// Drives the Go client. libraries.py describes the commands.
package main

import (
	"bufio"
	"errors"
	"fmt"
	"log"
	"net"
	"os"
	"strings"
	"time"

	"github.com/go-zookeeper/zk"
)

var states = map[zk.State]string{
	zk.StateHasSession:   "connected",
	zk.StateDisconnected: "disconnected",
	zk.StateExpired:      "expired",
}

func report(event zk.Event) {
	if event.Type != zk.EventSession {
		fmt.Println("!", event.Path)
	} else if name, known := states[event.State]; known {
		fmt.Println("*", name)
	}
}

func run(conn *zk.Conn, words []string) (err error) {
	switch words[0] {
	case "create":
		_, err = conn.Create(words[1], []byte(words[2]), 0, zk.WorldACL(zk.PermAll))
	case "set":
		_, err = conn.Set(words[1], []byte(words[2]), -1)
	case "exists":
		_, _, _, err = conn.ExistsW(words[1])
	case "children":
		_, _, err = conn.Children(words[1])
	default:
		log.Fatal("unknown command ", words[0])
	}
	return err
}

func main() {
	timeout, err := time.ParseDuration(os.Args[2] + "ms")
	if err != nil {
		log.Fatal(err)
	}
	conn, _, err := zk.Connect([]string{os.Args[1]}, timeout, zk.WithEventCallback(report))
	if err != nil {
		log.Fatal(err)
	}
	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		var broken *net.OpError
		switch err := run(conn, strings.Fields(lines.Text())); {
		case err == nil:
			fmt.Println("= 0")
		case errors.Is(err, zk.ErrConnectionClosed), errors.Is(err, zk.ErrNoServer), errors.As(err, &broken):
			fmt.Println("= -4")
		default:
			fmt.Println("=", err)
		}
	}
}
