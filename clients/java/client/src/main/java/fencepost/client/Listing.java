package fencepost.client;

import fencepost.v1.IssuerOuterClass.Grant;
import fencepost.v1.IssuerOuterClass.ListRequest;
import fencepost.v1.IssuerOuterClass.ListResponse;
import fencepost.v1.IssuerOuterClass.ResponseHeader;
import java.util.ArrayList;
import java.util.List;

/**
 * The grants that a read has found.
 *
 * @param header that of the first page, from which a watch misses no change
 */
record Listing(ResponseHeader header, List<Grant> grants) {
  interface Pages {
    ListResponse read(ListRequest request) throws InterruptedException;
  }

  /** Reads all pages of a prefix. A node weighs a List by the size that it asks for. */
  static Listing of(String prefix, int pageSize, Pages pages) throws InterruptedException {
    var request = ListRequest.newBuilder().setPrefix(prefix).setPageSize(pageSize);
    ListResponse page = pages.read(request.build());
    var listing = new Listing(page.getHeader(), new ArrayList<>(page.getGrantsList()));
    while (!page.getNextPageToken().isEmpty()) {
      page = pages.read(request.setPageToken(page.getNextPageToken()).build());
      listing.grants.addAll(page.getGrantsList());
    }
    return listing;
  }

  List<String> resources() {
    return grants.stream().map(Grant::getResource).toList();
  }
}
