openapi: 3.1.0
info:
  title: fencepost
  version: "1"
  summary: Locks with fencing tokens, for programs without a client library.
  description: |
    Status 200 with a token from `acquire`, `renew` or `resume` means that you hold the lock. docs/locks-over-http.md has the rules and examples.

    Send a call to the client port of any node. A body has at most 4 KiB, and no field twice. A field that is `null` counts as
    absent. Names are compared exactly, and their lengths count Unicode scalar values.

    A query is refused with status 400, another path with 404, and another method than POST with 405. Their body is a `Failure`.
  license:
    name: MIT OR Apache-2.0
    identifier: MIT OR Apache-2.0
servers:
  - url: http://127.0.0.1:7100
    description: The first node of `fencepost dev`.
# A cluster without an access file needs no credentials.
security:
  - {}
  - accessToken: []
  - certificate: []

paths:
  /v1/acquire:
    post:
      operationId: acquire
      summary: Take a lock
      description: After a timeout or status 429 or 503, send the same request to another node. After 409, use a new `request_id`.
      requestBody:
        required: true
        content:
          application/json:
            schema: { $ref: "#/components/schemas/AcquireRequest" }
            example: { resource: deploy, ttl_ms: 600000, wait_ms: 60000 }
      responses:
        "200":
          description: You hold the lock.
          content:
            application/json:
              schema: { $ref: "#/components/schemas/Lease" }
          links:
            renew: { operationId: renew, requestBody: $response.body }
            release: { operationId: release, requestBody: $response.body }
            resume: { operationId: resume, requestBody: $response.body }
            admit: { operationId: admit, requestBody: $response.body }
            inspect:
              operationId: inspect
              requestBody: { resource: "$response.body#/resource" }
        "409":
          description: You do not hold the lock.
          content:
            application/json:
              schema: { $ref: "#/components/schemas/AcquireRefusal" }
        "400": { $ref: "#/components/responses/Invalid" }
        "401": { $ref: "#/components/responses/Unauthenticated" }
        "403": { $ref: "#/components/responses/Forbidden" }
        "429": { $ref: "#/components/responses/AtLimit" }
        "431": { $ref: "#/components/responses/HeadersTooLarge" }
        "503": { $ref: "#/components/responses/Unavailable" }

  /v1/renew:
    post:
      operationId: renew
      summary: Start the TTL of a lease again
      description: The token and the TTL stay the same. The call is safe to repeat.
      requestBody: { $ref: "#/components/requestBodies/HeldLease" }
      responses:
        "200":
          description: You still hold the lock.
          content:
            application/json:
              schema: { $ref: "#/components/schemas/Lease" }
        "409": { $ref: "#/components/responses/NotHeld" }
        "400": { $ref: "#/components/responses/Invalid" }
        "401": { $ref: "#/components/responses/Unauthenticated" }
        "403": { $ref: "#/components/responses/Forbidden" }
        "429": { $ref: "#/components/responses/AtLimit" }
        "431": { $ref: "#/components/responses/HeadersTooLarge" }
        "503": { $ref: "#/components/responses/Unavailable" }

  /v1/release:
    post:
      operationId: release
      summary: Give a lock up
      description: >-
        The call is safe to repeat, and never affects a later holder. It also ends a grant whose revocation is pending; the
        response is then `ended` with `revoked`.
      requestBody: { $ref: "#/components/requestBodies/HeldLease" }
      responses:
        "200":
          description: This call or an earlier one has released the lock.
          content:
            application/json:
              schema: { $ref: "#/components/schemas/Released" }
        "409": { $ref: "#/components/responses/NotHeld" }
        "400": { $ref: "#/components/responses/Invalid" }
        "401": { $ref: "#/components/responses/Unauthenticated" }
        "403": { $ref: "#/components/responses/Forbidden" }
        "429": { $ref: "#/components/responses/AtLimit" }
        "431": { $ref: "#/components/responses/HeadersTooLarge" }
        "503": { $ref: "#/components/responses/Unavailable" }

  /v1/resume:
    post:
      operationId: resume
      summary: Take a lock over from another process
      description: |
        The request is a ticket: a lease that its holder has passed on, or the result of `detach` in a client library. Of all
        requests for one ticket, at most one gets a lease, which has a higher token. Waiters keep their positions. After a
        timeout or status 429 or 503, send the same request to another node. A retry keeps the TTL of the first try.
      requestBody:
        required: true
        content:
          application/json:
            schema: { $ref: "#/components/schemas/ResumeRequest" }
      responses:
        "200":
          description: You hold the lock, and the ticket is used.
          content:
            application/json:
              schema: { $ref: "#/components/schemas/Lease" }
        "409":
          description: You do not hold the lock. With `superseded`, another request has resumed the ticket.
          content:
            application/json:
              schema: { $ref: "#/components/schemas/ResumeRefusal" }
        "400": { $ref: "#/components/responses/Invalid" }
        "401": { $ref: "#/components/responses/Unauthenticated" }
        "403": { $ref: "#/components/responses/Forbidden" }
        "429": { $ref: "#/components/responses/AtLimit" }
        "431": { $ref: "#/components/responses/HeadersTooLarge" }
        "503": { $ref: "#/components/responses/Unavailable" }

  /v1/admit:
    post:
      operationId: admit
      summary: Check a token in the guard register
      description: |
        For a resource that cannot check tokens itself. Once a token is admitted, all lower ones are refused. The call does not
        check that the lease still lasts, and a newer holder can act between the response and your action.
      requestBody:
        required: true
        content:
          application/json:
            schema: { $ref: "#/components/schemas/AdmitRequest" }
      responses:
        "200":
          description: No higher token was admitted for this resource.
          content:
            application/json:
              schema: { $ref: "#/components/schemas/Admitted" }
        "409":
          description: The token is refused. Do not act.
          content:
            application/json:
              schema: { $ref: "#/components/schemas/AdmitRefusal" }
        "400": { $ref: "#/components/responses/Invalid" }
        "401": { $ref: "#/components/responses/Unauthenticated" }
        "403": { $ref: "#/components/responses/Forbidden" }
        "429": { $ref: "#/components/responses/AtLimit" }
        "431": { $ref: "#/components/responses/HeadersTooLarge" }
        "503": { $ref: "#/components/responses/Unavailable" }

  /v1/inspect:
    post:
      operationId: inspect
      summary: See who holds a lock
      requestBody:
        required: true
        content:
          application/json:
            schema: { $ref: "#/components/schemas/InspectRequest" }
            example: { resource: deploy }
      responses:
        "200":
          description: The state of this resource, whether it is free or held. It does not cover a semaphore or a shared lock of that name.
          content:
            application/json:
              schema: { $ref: "#/components/schemas/Inspection" }
        "400": { $ref: "#/components/responses/Invalid" }
        "401": { $ref: "#/components/responses/Unauthenticated" }
        "403": { $ref: "#/components/responses/Forbidden" }
        "429": { $ref: "#/components/responses/AtLimit" }
        "431": { $ref: "#/components/responses/HeadersTooLarge" }
        "503": { $ref: "#/components/responses/Unavailable" }

  /v1/list:
    post:
      operationId: list
      summary: List the held locks under a prefix
      description: >-
        Each page is up to date, but two pages may show different moments. A lock that is held all the time appears exactly
        once.
      requestBody:
        required: true
        content:
          application/json:
            schema: { $ref: "#/components/schemas/ListRequest" }
            example: { prefix: workers/ }
      responses:
        "200":
          description: One page of the live grants, in the byte order of their resources.
          content:
            application/json:
              schema: { $ref: "#/components/schemas/Page" }
        "400": { $ref: "#/components/responses/Invalid" }
        "401": { $ref: "#/components/responses/Unauthenticated" }
        "403": { $ref: "#/components/responses/Forbidden" }
        "429": { $ref: "#/components/responses/AtLimit" }
        "431": { $ref: "#/components/responses/HeadersTooLarge" }
        "503": { $ref: "#/components/responses/Unavailable" }

components:
  securitySchemes:
    accessToken:
      type: http
      scheme: bearer
      description: A token from `fencepost token`, whose hash is in the access file.
    certificate:
      type: mutualTLS
      description: A client certificate with a name that is in the access file.

  requestBodies:
    HeldLease:
      required: true
      description: The response of `acquire`, `renew` or `resume`, to which you may add `cluster_id`.
      content:
        application/json:
          schema: { $ref: "#/components/schemas/LeaseRequest" }

  headers:
    RetryAfter:
      required: true
      description: Seconds to wait before another call to this node. Another node can be called at once.
      schema: { type: integer, minimum: 0 }

  responses:
    NotHeld:
      description: The lease was over before this call.
      content:
        application/json:
          schema: { $ref: "#/components/schemas/LeaseRefusal" }
    Invalid:
      description: |
        `INVALID_FIELD`, also for the `cluster_id` of another cluster. Or `REQUEST_ID_REUSED` with another `ttl_ms` or `wait_ms`
        of `acquire`, or in another call. Or `REFUSED`, if the resource of `acquire` is the name of a shared lock that is in use.
        Do not retry.
      content:
        application/json:
          schema: { $ref: "#/components/schemas/Failure" }
    Unauthenticated:
      description: "`UNAUTHENTICATED`: the node needs a certificate or an access token that it knows."
      headers:
        WWW-Authenticate:
          required: true
          schema: { type: string, enum: [Bearer] }
      content:
        application/json:
          schema: { $ref: "#/components/schemas/Failure" }
    Forbidden:
      description: "`PERMISSION_DENIED`: the caller lacks a permission, a ticket is of another caller, the request may be from a web page, or the API is off."
      content:
        application/json:
          schema: { $ref: "#/components/schemas/Failure" }
    AtLimit:
      description: >-
        `OVERLOADED`, `DISK_FULL` or `LIMIT`. The last can be final for a `request_id`, so a later try needs a new one.
        `acquire` also gets `LIMIT` for a part of a shared lock, while a plain lock of that name is in use.
      headers:
        Retry-After: { $ref: "#/components/headers/RetryAfter" }
      content:
        application/json:
          schema: { $ref: "#/components/schemas/Failure" }
    HeadersTooLarge:
      description: The headers have more than 8 KiB or 100 fields. The response has no body.
    Unavailable:
      description: The node or the cluster cannot serve the call now. Send the same request to another node.
      headers:
        Retry-After: { $ref: "#/components/headers/RetryAfter" }
      content:
        application/json:
          schema: { $ref: "#/components/schemas/Failure" }

  schemas:
    Resource:
      type: string
      description: What you lock. Like all names, it has no control characters, and no white space at either end.
      minLength: 1
      maxLength: 160
      pattern: &name '^[^\x00-\x20\x7F-\xA0\u1680\u2000-\u200A\u2028\u2029\u202F\u205F\u3000]([^\x00-\x1F\x7F-\x9F]*[^\x00-\x20\x7F-\xA0\u1680\u2000-\u200A\u2028\u2029\u202F\u205F\u3000])?$'
    Holder:
      type: string
      description: Who has a lock. With access control, it begins with the name of the caller and `/`.
      minLength: 1
      maxLength: 80
      pattern: *name
    Issuer:
      type: string
      description: The name of the cluster. Tokens of different issuers cannot be compared.
      minLength: 1
      maxLength: 80
      pattern: *name
    Token:
      type: string
      description: A fencing token, from 1 to 2^63 - 1. Compare tokens as 64-bit integers, never as text or floats.
      pattern: "^[1-9][0-9]{0,18}$"
    PresentedToken:
      description: A token, from 1 to 2^63 - 1. As a number, it must have no fraction and no exponent.
      oneOf:
        - { type: string, pattern: "^0*[1-9][0-9]{0,18}$" }
        - { type: integer, format: int64, minimum: 1, maximum: 9223372036854775807 }
    Count:
      type: integer
      format: int64
      minimum: 0

    AcquireRequest:
      type: object
      additionalProperties: false
      required: [resource]
      properties:
        resource: { $ref: "#/components/schemas/Resource" }
        ttl_ms: &ttl
          type: [integer, "null"]
          description: How long the lease lasts without a renewal. The access file may set a lower maximum.
          minimum: 100
          maximum: 86400000
          default: 30000
        wait_ms:
          type: [integer, "null"]
          description: How long to wait in the queue if the lock is held. The request stays open meanwhile.
          minimum: 0
          maximum: 600000
          default: 0
        name:
          type: [string, "null"]
          description: The start of the holder's name, for people. Requests with the same name still exclude each other.
          minLength: 1
          maxLength: 38
          pattern: *name
          default: http
        request_id:
          type: [string, "null"]
          description: |
            A new random UUID or 32 random hexadecimal digits, not all zero. Requests with the same id, resource and name share
            one grant, so send it again only in a retry. The cluster remembers it while it waits or holds the lock, and for
            131,072 later ids.
          pattern: &uuid "^([0-9a-fA-F]{32}|[0-9a-fA-F]{8}(-[0-9a-fA-F]{4}){3}-[0-9a-fA-F]{12})$"
        cluster_id: &clusterId
          type: [string, "null"]
          description: |
            The id of your cluster, from `fencepost status`. The node checks it before the call has any effect. A node of another
            cluster answers with status 400, and one that belongs to no cluster yet with 503 and `NO_LEADER`. Never retry
            without it.
          pattern: "^[0-9a-fA-F]{32}$"
    LeaseRequest:
      type: object
      additionalProperties: false
      required: [resource, holder, token]
      properties:
        resource: { $ref: "#/components/schemas/Resource" }
        holder: { $ref: "#/components/schemas/Holder" }
        token: { $ref: "#/components/schemas/PresentedToken" }
        issuer:
          type: [string, "null"]
          description: Another issuer than that of this cluster gives status 400.
          minLength: 1
          maxLength: 80
          pattern: *name
        valid_ms: &ignoredValidity
          type: [integer, "null"]
          format: int64
          description: Ignored, so that a lease is a valid request.
          minimum: 0
          maximum: 9223372036854775807
        cluster_id: *clusterId
    ResumeRequest:
      type: object
      additionalProperties: false
      required: [resource, holder, token, issuer]
      properties:
        resource: { $ref: "#/components/schemas/Resource" }
        holder: { $ref: "#/components/schemas/Holder" }
        token: { $ref: "#/components/schemas/PresentedToken" }
        issuer: { $ref: "#/components/schemas/Issuer", description: Another issuer than that of this cluster gives status 400. }
        valid_ms: *ignoredValidity
        ttl_ms: *ttl
        request_id:
          type: [string, "null"]
          description: |
            A UUID or 32 hexadecimal digits that the process that resumes has drawn at random. Without it, a retry may be refused.
            Never use the id of the task: all processes that send the same id share one grant.
          pattern: *uuid
        cluster_id: *clusterId
    AdmitRequest:
      type: object
      additionalProperties: false
      required: [issuer, resource, token]
      properties:
        issuer: { $ref: "#/components/schemas/Issuer" }
        resource: { $ref: "#/components/schemas/Resource" }
        token: { $ref: "#/components/schemas/PresentedToken" }
        once:
          type: [boolean, "null"]
          description: Admits each token only once, so a retry may be refused. Use the same value in all calls for a resource.
          default: false
        holder:
          type: [string, "null"]
          description: Ignored, so that a lease is a valid request.
        valid_ms: *ignoredValidity
        cluster_id: *clusterId
    InspectRequest:
      type: object
      additionalProperties: false
      required: [resource]
      properties:
        resource: { $ref: "#/components/schemas/Resource" }
        cluster_id: *clusterId
    ListRequest:
      type: object
      additionalProperties: false
      required: [prefix]
      properties:
        prefix:
          type: string
          description: The start of the resources' names. An empty one lists all locks.
          maxLength: 160
        page_size:
          type: [integer, "null"]
          description: The most grants in a page.
          minimum: 1
          maximum: 1000
          default: 100
        page_token:
          type: [string, "null"]
          description: The `next_page_token` of the page before, with the same prefix. Leave it out for the first page.
        cluster_id: *clusterId

    # Responses. Later releases may add fields.
    Lease:
      type: object
      required: [resource, holder, token, issuer, valid_ms]
      properties:
        resource: { $ref: "#/components/schemas/Resource" }
        holder: { $ref: "#/components/schemas/Holder" }
        token: { $ref: "#/components/schemas/Token" }
        issuer: { $ref: "#/components/schemas/Issuer" }
        valid_ms:
          type: integer
          format: int64
          description: How long you hold the lock, from when you sent this request. It includes a wait, so it can exceed the TTL.
          minimum: 1
    Released:
      type: object
      required: [outcome]
      properties:
        outcome: { type: string, enum: [released] }
    Admitted:
      type: object
      required: [outcome]
      properties:
        outcome: { type: string, enum: [admitted] }
    Inspection:
      type: object
      required: [resource, free, queue, grant]
      properties:
        resource: { $ref: "#/components/schemas/Resource" }
        free: { type: boolean }
        queue: { $ref: "#/components/schemas/Count", description: The number of waiters. }
        grant:
          oneOf:
            - $ref: "#/components/schemas/Grant"
            - type: "null"
    Page:
      type: object
      required: [grants, next_page_token]
      properties:
        grants:
          type: array
          items: { $ref: "#/components/schemas/Grant" }
        next_page_token: { type: [string, "null"], description: Null on the last page. }
    Grant:
      type: object
      description: The two times since 1970 are from the leader's wall clock, and only for display.
      required: [resource, holder, token, term, index, ttl_ms, remaining_ms, renewals, granted_at_unix_ms, expires_at_unix_ms]
      properties:
        resource: { $ref: "#/components/schemas/Resource" }
        holder: { $ref: "#/components/schemas/Holder" }
        token: { $ref: "#/components/schemas/Token" }
        term: { $ref: "#/components/schemas/Count", description: The Raft term of the log entry that made the grant. }
        index: { $ref: "#/components/schemas/Count", description: The index of this entry. }
        ttl_ms: { $ref: "#/components/schemas/Count" }
        remaining_ms: { $ref: "#/components/schemas/Count", description: About how long the lease lasts without a renewal. }
        renewals: { $ref: "#/components/schemas/Count" }
        granted_at_unix_ms: { $ref: "#/components/schemas/Count" }
        expires_at_unix_ms: { $ref: "#/components/schemas/Count" }
        revocation:
          description: Not null while a revocation is pending. The grant then ends when its holder releases it, or with its lease.
          oneOf:
            - $ref: "#/components/schemas/Revocation"
            - type: "null"
        finished: { type: boolean, description: "The work has ended, and only a minimum hold remains." }
    Revocation:
      type: object
      required: [reason, operator]
      properties:
        reason: { type: [string, "null"], description: Null if the operator gave none. }
        operator: { type: [string, "null"], description: The operator's name in the access file. Null without access control. }

    AcquireRefusal:
      oneOf:
        - $ref: "#/components/schemas/Held"
        - $ref: "#/components/schemas/Left"
        - $ref: "#/components/schemas/Ended"
      discriminator:
        propertyName: outcome
        mapping:
          held: "#/components/schemas/Held"
          left: "#/components/schemas/Left"
          ended: "#/components/schemas/Ended"
    ResumeRefusal:
      oneOf:
        - $ref: "#/components/schemas/Ended"
        - $ref: "#/components/schemas/Left"
      discriminator:
        propertyName: outcome
        mapping:
          ended: "#/components/schemas/Ended"
          left: "#/components/schemas/Left"
    LeaseRefusal:
      oneOf:
        - $ref: "#/components/schemas/Ended"
        - $ref: "#/components/schemas/Unknown"
      discriminator:
        propertyName: outcome
        mapping:
          ended: "#/components/schemas/Ended"
          unknown: "#/components/schemas/Unknown"
    AdmitRefusal:
      oneOf:
        - $ref: "#/components/schemas/Stale"
        - $ref: "#/components/schemas/Foreign"
        - $ref: "#/components/schemas/Ahead"
      discriminator:
        propertyName: outcome
        mapping:
          stale: "#/components/schemas/Stale"
          foreign: "#/components/schemas/Foreign"
          ahead: "#/components/schemas/Ahead"
    Held:
      type: object
      description: Another holder has the lock, or had it when this `request_id` was first refused.
      required: [outcome, message, held_by, remaining_ms, queue]
      properties:
        outcome: { type: string, enum: [held] }
        message: { type: string }
        held_by: { type: [string, "null"], description: The current holder. Null if the lock has none. }
        remaining_ms: { $ref: "#/components/schemas/Count", description: About how long its lease lasts without a renewal. }
        queue: { $ref: "#/components/schemas/Count", description: The number of waiters. }
    Left:
      type: object
      description: The request has left the queue without the lock.
      required: [outcome, message, how]
      properties:
        outcome: { type: string, enum: [left] }
        message: { type: string }
        how:
          type: [string, "null"]
          description: "`detached` means that the request was open at no node for 2 s. Null if the node cannot tell."
          enum: [waited_out, detached, withdrawn, superseded, null]
    Ended:
      type: object
      description: The lock was granted, and this grant has ended or is revoked. Release a revoked one once your work has stopped.
      required: [outcome, message, how]
      properties:
        outcome: { type: string, enum: [ended] }
        message: { type: string }
        how:
          type: [string, "null"]
          description: Null if the node cannot tell.
          enum: [released, expired, revoked, superseded, null]
    Unknown:
      type: object
      description: The token was never issued, its grant is live but has another resource or holder, or it ended long ago.
      required: [outcome, message]
      properties:
        outcome: { type: string, enum: [unknown] }
        message: { type: string }
    Stale:
      type: object
      description: A higher token was admitted or, with `once`, this one.
      required: [outcome, message, required]
      properties:
        outcome: { type: string, enum: [stale] }
        message: { type: string }
        required: { $ref: "#/components/schemas/Token", description: The lowest token that would have been admitted. }
    Foreign:
      type: object
      description: The token is from another issuer.
      required: [outcome, message, expected_issuer]
      properties:
        outcome: { type: string, enum: [foreign] }
        message: { type: string }
        expected_issuer: { $ref: "#/components/schemas/Issuer" }
    Ahead:
      type: object
      description: The cluster has never issued so high a token.
      required: [outcome, message]
      properties:
        outcome: { type: string, enum: [ahead] }
        message: { type: string }

    Failure:
      type: object
      required: [reason, message, effect]
      properties:
        reason:
          type: string
          enum:
            - INVALID_FIELD
            - REQUEST_ID_REUSED
            - UNAUTHENTICATED
            - PERMISSION_DENIED
            - OVERLOADED
            - LIMIT
            - DISK_FULL
            - NO_LEADER
            - NOT_LEADER
            - STOPPING
            - REFUSED
            - UNKNOWN_OUTCOME
        message: { type: string, description: For people. Its text may change. }
        effect:
          type: string
          description: "`none` if this request has changed nothing, and `unknown` if it may have. It says nothing about earlier tries."
          enum: [none, unknown]
        field: { type: string, description: "With `INVALID_FIELD`, the field or other part of the request that is wrong." }
        limit: { type: string, description: "With `INVALID_FIELD`, what is allowed there." }
