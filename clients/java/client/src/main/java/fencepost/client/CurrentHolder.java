package fencepost.client;

/**
 * The holder of a resource at one moment.
 *
 * @param holder its name, which {@link ClientOptions#holder} begins
 * @param token its fencing token; never write with it
 */
public record CurrentHolder(String holder, long token) {}
