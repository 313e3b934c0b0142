// franz-go as a share consumer for the suite in src/share_groups.rs: BOOTSTRAP GROUP TOPIC COUNT.
package main

import (
	"context"
	"fmt"
	"os"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kgo"

	"millrace/compat/driver"
)

func main() {
	left, err := strconv.Atoi(os.Args[4])
	driver.Must(err)
	seeds := kgo.SeedBrokers(strings.Split(os.Args[1], ",")...)
	client, err := kgo.NewClient(seeds, kgo.ShareGroup(os.Args[2]), kgo.ConsumeTopics(os.Args[3]))
	driver.Must(err)
	defer client.Close()
	for left > 0 {
		fetches := client.PollFetches(context.Background())
		driver.Must(fetches.Err())
		for _, record := range fetches.Records() {
			number, err := strconv.Atoi(string(record.Value))
			driver.Must(err)
			switch {
			case number%10 == 3 && record.DeliveryCount() == 1:
				record.Ack(kgo.AckRelease)
				continue
			case number%10 == 7:
				record.Ack(kgo.AckReject)
			default:
				record.Ack(kgo.AckAccept)
			}
			fmt.Println("settled", number, record.DeliveryCount())
			left--
		}
		driver.Must(client.FlushAcks(context.Background()))
	}
}
