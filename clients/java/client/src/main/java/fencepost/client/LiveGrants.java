package fencepost.client;

import static fencepost.guard.InvalidArgumentException.required;
import static java.nio.charset.StandardCharsets.UTF_8;

import fencepost.guard.InvalidArgumentException;
import fencepost.v1.IssuerOuterClass.Grant;
import fencepost.v1.IssuerOuterClass.ListRequest;
import fencepost.v1.IssuerOuterClass.ListResponse;
import io.grpc.Status;
import java.util.Collections;
import java.util.Iterator;
import java.util.Spliterator;
import java.util.function.Consumer;

/** The source of {@link FencepostClient#list}. It reads a page only when the stream needs it. */
final class LiveGrants implements Spliterator<LiveGrant> {
  private static final int PREFIX_CHARS_MAX = 160;

  /** A node weighs a List by the size that it asks for, and most prefixes have few grants. */
  private static final int FIRST_PAGE_SIZE = 100;

  private static final int PAGE_SIZE = 1_000;

  private final Calls calls;
  private final ListRequest.Builder request;
  private Iterator<Grant> grants = Collections.emptyIterator();
  private boolean hasNextPage = true;

  LiveGrants(Calls calls, String prefix) {
    if (required("prefix", prefix).codePointCount(0, prefix.length()) > PREFIX_CHARS_MAX) {
      throw new InvalidArgumentException(
          "prefix", "must have at most " + PREFIX_CHARS_MAX + " characters");
    }
    if (!UTF_8.newEncoder().canEncode(prefix)) { // protobuf would send question marks instead.
      throw new InvalidArgumentException("prefix", "must not have unpaired surrogates");
    }
    this.calls = calls;
    request = ListRequest.newBuilder().setPrefix(prefix).setPageSize(FIRST_PAGE_SIZE);
  }

  @Override
  public boolean tryAdvance(Consumer<? super LiveGrant> action) {
    while (!grants.hasNext()) {
      if (!hasNextPage) {
        return false;
      }
      ListResponse page = readPage();
      grants = page.getGrantsList().iterator();
      hasNextPage = !page.getNextPageToken().isEmpty();
      request.setPageSize(PAGE_SIZE).setPageToken(page.getNextPageToken());
    }
    action.accept(new LiveGrant(grants.next()));
    return true;
  }

  private ListResponse readPage() {
    var call = new Call<>(Rpc.LIST, request::build, Deadline.after(calls.timeoutMs));
    try {
      return calls.run(call).response();
    } catch (InterruptedException e) {
      Thread.currentThread().interrupt();
      var failure =
          new CallFailedException(Status.CANCELLED, "an interrupt has cancelled the list");
      failure.setEffect(false);
      throw failure;
    }
  }

  /** Does not split, because each page needs the one before it. */
  @Override
  public Spliterator<LiveGrant> trySplit() {
    return null;
  }

  @Override
  public long estimateSize() {
    return Long.MAX_VALUE;
  }

  @Override
  public int characteristics() {
    return ORDERED | NONNULL;
  }
}
