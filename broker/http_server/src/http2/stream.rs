//! The task of one request. It ends with its response, or when its stream or connection is reset.

use std::cell::RefCell;
use std::future::poll_fn;
use std::pin::{Pin, pin};
use std::rc::Rc;
use std::task::{Poll, ready};
use std::time::SystemTime;

use bytes::Bytes;
use h2::server::SendResponse;
use h2::{RecvStream, SendStream};
use hyper::body::Body as _;
use hyper::header::{CONNECTION, CONTENT_LENGTH, DATE};
use hyper::{Method, Request, Response};

use super::upload::Upload;
use super::windows::Windows;
use crate::exchange::{Exchanges, Outgoing};
use crate::incoming::Incoming;
use crate::service::Service;

pub(super) async fn run<S: Service>(
    exchanges: Rc<Exchanges<S>>,
    windows: Rc<RefCell<Windows>>,
    request: Request<RecvStream>,
    reply: SendResponse<Bytes>,
) {
    let (head, source) = request.into_parts();
    let length = head.headers.get(CONTENT_LENGTH).and_then(|it| it.to_str().ok()?.parse().ok());
    let (mut upload, unread) = Upload::new(source, length, windows);
    let request = Request::from_parts(head, Incoming::Http2(unread));
    let mut responded = pin!(respond(&exchanges, request, reply));
    poll_fn(|cx| {
        upload.receive(cx);
        let polled = responded.as_mut().poll(cx);
        upload.settle(cx);
        polled
    })
    .await;
}

async fn respond<S: Service>(
    exchanges: &Exchanges<S>,
    request: Request<Incoming>,
    mut reply: SendResponse<Bytes>,
) -> Option<()> {
    let wants_body = request.method() != Method::HEAD;
    // Boxed, so that a long response does not hold the state of its handler.
    let mut handled = Box::pin(exchanges.run(request));
    let response = poll_fn(|cx| match reply.poll_reset(cx) {
        Poll::Ready(_) => Poll::Ready(None),
        Poll::Pending => handled.as_mut().poll(cx).map(Some),
    });
    let (mut head, mut body) = response.await?.into_parts();
    drop(handled);
    head.headers.remove(CONNECTION);
    head.headers.insert(DATE, httpdate::fmt_http_date(SystemTime::now()).parse().ok()?);
    let length = body.size_hint().exact().filter(|it| *it > 0);
    head.headers.extend(length.map(|it| (CONTENT_LENGTH, it.into())));
    let is_complete = body.is_end_stream() || !wants_body;
    let sink = reply.send_response(Response::from_parts(head, ()), is_complete).ok()?;
    if is_complete { Some(()) } else { send_body(&mut body, sink).await }
}

async fn send_body(body: &mut Outgoing, mut sink: SendStream<Bytes>) -> Option<()> {
    while !body.is_end_stream() {
        let next = poll_fn(|cx| match sink.poll_reset(cx) {
            Poll::Ready(_) => Poll::Ready(None),
            Poll::Pending => Pin::new(&mut *body).poll_frame(cx).map(Some),
        });
        let Some(Ok(frame)) = next.await? else { return sink.send_data(Bytes::new(), true).ok() };
        let data = match frame.into_data() {
            Ok(data) => data,
            Err(frame) => return sink.send_trailers(frame.into_trailers().ok()?).ok(),
        };
        // `h2` buffers whatever it is given, so a chunk waits until the earlier ones are leaving.
        sink.reserve_capacity(1);
        poll_fn(|cx| {
            while sink.capacity() == 0 {
                let Some(Ok(_)) = ready!(sink.poll_capacity(cx)) else { return Poll::Ready(None) };
            }
            Poll::Ready(Some(()))
        })
        .await?;
        sink.send_data(data, body.is_end_stream()).ok()?;
    }
    Some(())
}
