// Prints those of its arguments, each HOST:PORT, that accept a TCP connection. Without arguments, it keeps its pod running for a day.
package main

import (
	"fmt"
	"net"
	"os"
	"time"
)

func main() {
	if len(os.Args) == 1 {
		time.Sleep(24 * time.Hour)
	}
	for _, address := range os.Args[1:] {
		if connection, err := net.DialTimeout("tcp", address, 5*time.Second); err == nil {
			connection.Close()
			fmt.Println(address)
		}
	}
}
