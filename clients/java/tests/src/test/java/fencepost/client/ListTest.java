package fencepost.client;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import fencepost.guard.InvalidArgumentException;
import fencepost.v1.IssuerOuterClass.Grant;
import fencepost.v1.IssuerOuterClass.ListRequest;
import fencepost.v1.IssuerOuterClass.ListResponse;
import io.grpc.Status;
import java.util.Arrays;
import java.util.List;
import java.util.stream.IntStream;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;

@Timeout(120)
class ListTest {
  @Test
  void readsAPageOnlyWhenItIsNeededAndPassesEmptyOnes() {
    try (var cluster = new FakeCluster()) {
      cluster.on(
          ListRequest.class,
          request -> {
            var page = ListResponse.newBuilder();
            return switch (request.getPageToken()) {
              case "" -> page.addGrants(Grant.newBuilder().setResource("a")).setNextPageToken("2");
              case "2" -> page.setNextPageToken("3");
              default -> page.addGrants(Grant.newBuilder().setResource("b"));
            };
          });
      var names = cluster.client().list("").map(LiveGrant::resource).iterator();
      assertEquals(List.of(), cluster.requests(ListRequest.class));
      assertEquals("a", names.next());
      assertEquals(1, cluster.requests(ListRequest.class).size());
      assertEquals("b", names.next());
      assertFalse(names.hasNext());
      assertEquals(
          List.of(100, 1_000, 1_000),
          cluster.requests(ListRequest.class).stream().map(ListRequest::getPageSize).toList());
    }
  }

  @Test
  void clusterInMemoryHasPages() {
    try (var cluster = MemoryCluster.isolated()) {
      var names = IntStream.range(1_000, 2_200).mapToObj(n -> "p/" + n).toList();
      names.forEach(cluster::occupy);
      List.of("p", "p0", "o/1").forEach(cluster::occupy);
      FencepostClient client = cluster.client();
      assertEquals(names, client.list("p/").map(LiveGrant::resource).toList());

      var grants = client.list("p/").iterator();
      IntStream.range(0, 100).forEach(n -> grants.next());
      cluster.revoke("p/1099");
      cluster.revoke("p/1100");
      assertEquals("p/1101", grants.next().resource());
    }
  }

  @Test
  void clusterInMemorySortsByBytes() {
    try (var cluster = MemoryCluster.isolated()) {
      var names = List.of("z", "～", "😀");
      names.forEach(cluster::occupy);
      assertEquals(names, cluster.client().list("").map(LiveGrant::resource).toList());
    }
  }

  @Test
  void refusesAnInvalidPrefixAtOnce() {
    try (var cluster = MemoryCluster.isolated()) {
      FencepostClient client = cluster.client();
      assertEquals(0, client.list("😀".repeat(160)).count());
      for (String prefix : Arrays.asList(null, "a".repeat(161), "😀".substring(0, 1))) {
        var error = assertThrows(InvalidArgumentException.class, () -> client.list(prefix));
        assertEquals("prefix", error.field());
      }
    }
  }

  @Test
  void interruptCancelsTheListAndStaysSet() {
    try (var cluster = MemoryCluster.isolated()) {
      var grants = cluster.client().list("");
      Thread.currentThread().interrupt();
      var error = assertThrows(CallFailedException.class, grants::toList);
      assertTrue(Thread.interrupted());
      assertEquals(Status.Code.CANCELLED, error.code());
      assertFalse(error.canHaveHadEffect());
    }
  }
}
