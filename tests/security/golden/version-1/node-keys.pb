r
c1n1node *
passphrase2õ±e"JX·‘ßjñØ0>aÍBBÌÎ¦–v.aÆéÉ0hÛ·WGóÜ±kN®)(ÓsN3a­)ÊÙ!Ø<RFMïÏ¡ Br­”ë¼uÉG ²í'ÀíqCô=mº¶¤ŠGÈ-¹•íJžÐü¢